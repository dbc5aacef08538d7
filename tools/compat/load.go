// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"

	"golang.org/x/tools/go/packages"
)

// importable loads the packages of the workspace in dir that another module can import. A package
// that exports nothing is not API.
//
// It checks only declarations, from source. Asking Go for the types would compile the whole tree,
// which takes minutes for each release.
func importable(ctx context.Context, dir string) (api, error) {
	cfg := &packages.Config{
		Context: ctx, Dir: dir,
		Mode: packages.NeedName | packages.NeedFiles | packages.NeedImports | packages.NeedDeps,
	}
	cfg.Env = append(os.Environ(), "CGO_ENABLED=0") // the checker cannot read cgo's files
	loaded, err := packages.Load(cfg, "work")
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", dir, err)
	}
	c := checker{files: token.NewFileSet(), checked: map[string]*types.Package{"unsafe": types.Unsafe}}
	found := api{}
	for _, p := range loaded {
		if p.Name == "main" || slices.Contains(strings.Split(p.PkgPath, "/"), "internal") {
			continue
		}
		checked, err := c.check(p)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(checked.Scope().Names(), token.IsExported) {
			found[p.PkgPath] = checked
		}
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("load %s: no importable packages", dir)
	}
	return found, nil
}

// checker type-checks each package of one tree once.
type checker struct {
	files   *token.FileSet
	checked map[string]*types.Package // by package id
}

func (c checker) check(p *packages.Package) (*types.Package, error) {
	if done := c.checked[p.ID]; done != nil {
		return done, nil
	}
	if len(p.Errors) > 0 {
		return nil, fmt.Errorf("load %s: %w", p.PkgPath, p.Errors[0])
	}
	var syntax []*ast.File
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(c.files, name, nil, parser.SkipObjectResolution)
		if err != nil {
			return nil, fmt.Errorf("load %s: %w", p.PkgPath, err)
		}
		syntax = append(syntax, file)
	}
	imports := importerFunc(func(path string) (*types.Package, error) {
		if p.Imports[path] == nil {
			return nil, fmt.Errorf("package %s is missing", path)
		}
		return c.check(p.Imports[path])
	})
	cfg := types.Config{IgnoreFuncBodies: true, Importer: imports}
	checked, err := cfg.Check(p.PkgPath, c.files, syntax, nil)
	if err != nil {
		return nil, fmt.Errorf("load %s: %w", p.PkgPath, err)
	}
	c.checked[p.ID] = checked
	return checked, nil
}

type importerFunc func(path string) (*types.Package, error)

func (f importerFunc) Import(path string) (*types.Package, error) { return f(path) }
