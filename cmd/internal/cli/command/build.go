// SPDX-License-Identifier: Apache-2.0

package command

import (
	"cmp"
	"runtime"
	"runtime/debug"
)

// BuildVersion identifies this binary, as far as the build recorded it.
type BuildVersion struct {
	Version  string `json:"version"`
	Commit   string `json:"commit,omitempty"`
	Modified bool   `json:"modified,omitempty"` // built from a tree with changes
	Go       string `json:"go"`
	Platform string `json:"platform"`
	// TimeZones is the release of the IANA database that schedules use. Only `margay version` sets it.
	TimeZones string `json:"time_zones,omitempty"`
}

// Build describes this binary.
func (p *Process) Build() BuildVersion {
	v := BuildVersion{Version: p.Version, Commit: p.Commit, Go: runtime.Version(), Platform: runtime.GOOS + "/" + runtime.GOARCH}
	if v.Version == "" {
		v.Version = "0.0.0-dev"
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return v
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			v.Commit = cmp.Or(v.Commit, s.Value)
		case "vcs.modified":
			v.Modified = s.Value == "true"
		}
	}
	return v
}
