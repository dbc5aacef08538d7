// SPDX-License-Identifier: Apache-2.0

package main

import (
	"fmt"
	"runtime"
	"slices"
	"strings"
)

// target is a platform that the binary is built for.
type target struct{ os, arch string }

var (
	host       = target{runtime.GOOS, runtime.GOARCH}
	allTargets = []target{
		{"linux", "amd64"},
		{"linux", "arm64"},
		{"darwin", "amd64"},
		{"darwin", "arm64"},
		{"linux", "arm"},
		{"windows", "amd64"},
	}
)

func (t target) String() string { return t.os + "/" + t.arch }

// hasDeb reports whether t gets a Debian package. Its services need a 64-bit system.
func (t target) hasDeb() bool { return t.os == "linux" && t.arch != "arm" }

// env selects t and the checkout's workspace, overriding the caller's settings.
func (t target) env() []string {
	return []string{
		"GOOS=" + t.os, "GOARCH=" + t.arch, "GOAMD64=v1", "GOARM64=v8.0", "GOARM=7",
		"CGO_ENABLED=0", "GOWORK=auto",
	}
}

func parseTargets(list string) ([]target, error) {
	var targets []target
	switch list {
	case "all":
		return allTargets, nil
	case "none":
		return nil, nil
	case "host":
		list = host.String()
	}
	for name := range strings.SplitSeq(list, ",") {
		system, arch, _ := strings.Cut(strings.TrimSpace(name), "/")
		t := target{system, arch}
		if !slices.Contains(allTargets, t) {
			return nil, fmt.Errorf("unknown target %q; want all, host, none, or some of %v", name, allTargets)
		}
		targets = append(targets, t)
	}
	return targets, nil
}
