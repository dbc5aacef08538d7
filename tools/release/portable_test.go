// SPDX-License-Identifier: Apache-2.0

package main

import (
	"cmp"
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"path/filepath"
	"runtime/debug"
	"strings"
	"testing"
)

// TestEveryTargetTypeChecks checks the binary, the client libraries and their dependencies with
// each target's files and word size. That takes seconds, while cross-compiling takes minutes. It
// misses errors that only the assembler, the code generator or the linker reports.
func TestEveryTargetTypeChecks(t *testing.T) {
	t.Parallel()
	c := &typeChecker{positions: token.NewFileSet(), parsed: map[string]*ast.File{}}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // most of the heap is syntax that stays live
	for _, target := range allTargets {
		if target == host {
			continue // TestInstall builds it
		}
		if testing.Short() && (target.String() == "linux/arm64" || target.String() == "darwin/amd64") {
			continue // the other targets cover each system, architecture and word size
		}
		patterns := []string{"./cmd/margay", "./client/...", "./otelmargay"}
		if target.os == "darwin" {
			patterns = append(patterns, "./cluster", "./cluster/margaytest")
		}
		t.Run(target.String(), func(t *testing.T) { c.check(t, target, patterns) })
	}
}

// typeChecker shares parsed files among targets.
type typeChecker struct {
	positions *token.FileSet
	parsed    map[string]*ast.File
}

func (c *typeChecker) check(t *testing.T, target target, patterns []string) {
	args := []string{"go", "list", "-deps", "-json=ImportPath,Dir,GoFiles,ImportMap,Standard"}
	list := must(command(t.Context(), checkout, target.env(), append(args, patterns...)...))
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for d := json.NewDecoder(strings.NewReader(list)); d.More(); { // dependencies come first
		var p struct {
			ImportPath, Dir string
			GoFiles         []string
			ImportMap       map[string]string
			Standard        bool
		}
		check(t, d.Decode(&p))
		if p.ImportPath == "unsafe" {
			continue
		}
		var files []*ast.File
		for _, name := range p.GoFiles {
			name = filepath.Join(p.Dir, name)
			if c.parsed[name] == nil {
				c.parsed[name] = must(parser.ParseFile(c.positions, name, nil, parser.SkipObjectResolution))
			}
			files = append(files, c.parsed[name])
		}
		config := types.Config{
			Sizes:            types.SizesFor("gc", target.arch),
			IgnoreFuncBodies: p.Standard,
			Importer:         importer{checked, p.ImportMap},
			Error:            func(err error) { t.Error(err) },
		}
		checked[p.ImportPath], _ = config.Check(p.ImportPath, c.positions, files, nil)
	}
}

type importer struct {
	checked  map[string]*types.Package
	vendored map[string]string
}

func (i importer) Import(path string) (*types.Package, error) {
	return i.checked[cmp.Or(i.vendored[path], path)], nil
}
