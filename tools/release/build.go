// SPDX-License-Identifier: Apache-2.0

package main

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing/fstest"

	"github.com/goreleaser/nfpm/v2"
	"github.com/goreleaser/nfpm/v2/deb"
)

// completions maps each shell to the name of its script.
var completions = map[string]string{
	"bash":       "completions/margay.bash",
	"zsh":        "completions/_margay",
	"fish":       "completions/margay.fish",
	"powershell": "completions/margay.ps1",
}

// noticesFile holds the licenses of the third-party code and data in a binary.
const noticesFile = "THIRD_PARTY_NOTICES"

// builder compiles binaries into work and packages them into dist.
type builder struct {
	src        *source
	work, dist string
}

func (b *builder) build(ctx context.Context, targets []target) error {
	if len(targets) == 0 {
		return nil
	}
	if err := b.writeCompletions(ctx); err != nil {
		return err
	}
	for _, t := range targets {
		fmt.Println("building", t)
		binary, err := b.compile(ctx, t)
		if err == nil {
			err = b.writeNotices(ctx, binary)
		}
		if err == nil {
			err = b.writeArchive(t, binary)
		}
		if err == nil && t.hasDeb() {
			err = b.writeDeb(t, binary)
		}
		if err != nil {
			return fmt.Errorf("build %s: %w", t, err)
		}
	}
	return writeClients(b.src, b.dist)
}

// compile returns the path of t's binary. It drops DWARF but keeps the symbols that profilers and
// vulnerability scanners read.
func (b *builder) compile(ctx context.Context, t target) (string, error) {
	binary := filepath.Join(b.work, t.String(), "margay")
	if t.os == "windows" {
		binary += ".exe"
	}
	stamp := fmt.Sprintf("-w -X main.version=%s -X main.commit=%s", b.src.version, b.src.commit)
	_, err := command(ctx, b.src.root, t.env(),
		"go", "build", "-trimpath", "-buildvcs=false", "-ldflags", stamp, "-o", binary, "./cmd/margay")
	return binary, err
}

// noticesOf returns the path of a binary's notices. Each platform links different packages.
func noticesOf(binary string) string { return filepath.Join(filepath.Dir(binary), noticesFile) }

func (b *builder) writeNotices(ctx context.Context, binary string) error {
	text, err := command(ctx, b.src.root, host.env(), "go", "run", "-trimpath", "./cmd/internal/notices", binary)
	if err != nil {
		return err
	}
	return writeFile(noticesOf(binary), []byte(text))
}

func (b *builder) writeCompletions(ctx context.Context) error {
	binary, err := b.compile(ctx, host)
	if err != nil {
		return err
	}
	for shell, name := range completions {
		script, err := command(ctx, b.work, nil, binary, "completion", shell)
		if err != nil {
			return err
		}
		if err := writeFile(filepath.Join(b.work, name), []byte(script)); err != nil {
			return err
		}
	}
	return nil
}

// writeArchive writes an archive with one top-level directory, named like the archive.
func (b *builder) writeArchive(t target, binary string) error {
	sources := map[string]string{filepath.Base(binary): binary, noticesFile: noticesOf(binary)}
	for _, name := range []string{"LICENSE", "README.md", "CHANGELOG.md"} {
		sources[name] = filepath.Join(b.src.root, name)
	}
	for _, name := range completions {
		sources[name] = filepath.Join(b.work, name)
	}
	top := fmt.Sprintf("margay_%s_%s_%s", b.src.version, t.os, t.arch)
	files := fstest.MapFS{}
	for name, from := range sources {
		data, err := os.ReadFile(from)
		if err != nil {
			return err
		}
		f := &fstest.MapFile{Data: data, Mode: 0o644, ModTime: b.src.time}
		if from == binary {
			f.Mode = 0o755
		}
		name = path.Join(top, name)
		files[name] = f
		files[path.Dir(name)] = &fstest.MapFile{Mode: fs.ModeDir | 0o755, ModTime: b.src.time}
	}

	var out bytes.Buffer
	var err error
	name := filepath.Join(b.dist, top)
	if t.os == "windows" {
		w := zip.NewWriter(&out)
		name, err = name+".zip", errors.Join(w.AddFS(files), w.Close())
	} else {
		compressed := gzip.NewWriter(&out)
		w := tar.NewWriter(compressed)
		name, err = name+".tar.gz", errors.Join(w.AddFS(files), w.Close(), compressed.Close())
	}
	if err != nil {
		return err
	}
	return writeFile(name, out.Bytes())
}

// writeDeb writes the package that deploy/packaging/nfpm.yaml describes.
func (b *builder) writeDeb(t target, binary string) error {
	dir := filepath.Join(b.src.root, "deploy", "packaging")
	vars := map[string]string{
		"VERSION": b.src.version, "ARCH": t.arch, "BINARY": binary, "NOTICES": noticesOf(binary),
		"COMPLETIONS": filepath.Join(b.work, "completions"),
	}
	expand := func(name string) string { return vars[name] }
	config, err := nfpm.ParseFileWithEnvMapping(filepath.Join(dir, "nfpm.yaml"), expand)
	if err != nil {
		return err
	}
	info := &config.Info
	info.MTime = b.src.time
	// nfpm would resolve relative paths against the working directory.
	paths := []*string{&info.Scripts.PostInstall, &info.Scripts.PreRemove, &info.Scripts.PostRemove}
	for _, c := range info.Contents {
		paths = append(paths, &c.Source)
	}
	for _, p := range paths {
		if *p != "" && !filepath.IsAbs(*p) {
			*p = filepath.Join(dir, *p)
		}
	}
	var out bytes.Buffer
	if err := deb.Default.Package(info, &out); err != nil {
		return err
	}
	name := fmt.Sprintf("margay_%s_%s.deb", b.src.version, t.arch)
	return writeFile(filepath.Join(b.dist, name), out.Bytes())
}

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
