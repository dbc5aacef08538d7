// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"encoding/json"
	"fmt"
	"maps"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

type kind int

const (
	dependency kind = iota // another project's module
	standard               // Go's standard library, with the modules that it vendors
	workspace              // one of Margay's modules, which may embed the work of others
)

// component is a module, or the standard library, with the files that it contributes to a binary.
type component struct {
	kind          kind
	name, version string
	root          string   // directory of the module, or GOROOT
	sources       []string // Go and assembly files, relative to root
	embedded      []string // embedded files, relative to root
}

func (c *component) title() string {
	if c.kind == workspace {
		return "Embedded in " + c.name
	}
	return c.name + " " + c.version
}

// listedPackage and listedModule hold the used fields of the output of `go list`.
type listedPackage struct {
	Dir, ImportPath             string
	Module                      *listedModule // nil in the standard library
	GoFiles, SFiles, EmbedFiles []string
}

type listedModule struct {
	Path, Version, Dir string
	Main               bool
	Replace            *listedModule
}

// linkedComponents returns the components of a binary that was built in dir, sorted by name.
func linkedComponents(ctx context.Context, dir, binary string) ([]*component, error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	packages, err := listPackages(ctx, dir, info)
	if err != nil {
		return nil, err
	}
	if err := checkModules(info, packages); err != nil {
		return nil, err
	}
	byRoot := map[string]*component{}
	for _, p := range packages {
		c := newComponent(p, info.GoVersion)
		if byRoot[c.root] == nil {
			byRoot[c.root] = c
		}
		if err := byRoot[c.root].add(p); err != nil {
			return nil, err
		}
	}
	byTitle := func(a, b *component) int { return strings.Compare(a.title(), b.title()) }
	return slices.SortedFunc(maps.Values(byRoot), byTitle), nil
}

// listPackages lists the binary's packages, which depend on its platform and build tags.
func listPackages(ctx context.Context, dir string, info *buildinfo.BuildInfo) ([]listedPackage, error) {
	var tags string
	var env []string
	for _, s := range info.Settings {
		switch {
		case s.Key == "-tags":
			tags = s.Value
		case strings.HasPrefix(s.Key, "GO"), s.Key == "CGO_ENABLED":
			env = append(env, s.Key+"="+s.Value)
		}
	}
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "go", "list", "-deps", "-buildvcs=false", "-tags="+tags,
		"-json=Dir,ImportPath,Module,GoFiles,SFiles,EmbedFiles", info.Path)
	cmd.Dir = dir
	cmd.Env = append(cmd.Environ(), env...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages of %s: %w\n%s", info.Path, err, &stderr)
	}
	var packages []listedPackage
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p listedPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, fmt.Errorf("parse the output of go list: %w", err)
		}
		packages = append(packages, p)
	}
	return packages, nil
}

// checkModules returns an error if the binary links a module version that packages lacks.
func checkModules(info *buildinfo.BuildInfo, packages []listedPackage) error {
	for _, dep := range info.Deps {
		provides := func(p listedPackage) bool {
			m := p.Module
			return m != nil && m.Path == dep.Path && (m.Main || m.Version == dep.Version)
		}
		if !slices.ContainsFunc(packages, provides) {
			return fmt.Errorf("the binary links %s %s, but this checkout does not; rebuild it", dep.Path, dep.Version)
		}
	}
	return nil
}

func newComponent(p listedPackage, goVersion string) *component {
	m := p.Module
	switch {
	case m == nil:
		// The Root field of `go list` is no substitute: for a vendored package it may name a module.
		root := strings.TrimSuffix(p.Dir, filepath.FromSlash("/src/"+p.ImportPath))
		return &component{kind: standard, name: "Go standard library", version: goVersion, root: root}
	case m.Main:
		return &component{kind: workspace, name: m.Path, root: m.Dir}
	case m.Replace != nil && m.Replace.Version != "":
		m = m.Replace // the linked source is the fork's
	}
	return &component{kind: dependency, name: m.Path, version: m.Version, root: m.Dir}
}

func (c *component) add(p listedPackage) error {
	dir, err := filepath.Rel(c.root, p.Dir)
	if err != nil {
		return fmt.Errorf("locate a package of %s: %w", c.title(), err)
	}
	for _, name := range slices.Concat(p.GoFiles, p.SFiles) {
		c.sources = append(c.sources, filepath.ToSlash(filepath.Join(dir, name)))
	}
	for _, name := range p.EmbedFiles {
		c.embedded = append(c.embedded, filepath.ToSlash(filepath.Join(dir, name)))
	}
	return nil
}
