// SPDX-License-Identifier: Apache-2.0

package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"testing"
)

// listedPackage is a package as `go list` describes it.
type listedPackage struct {
	ImportPath, Dir, Export string
	GoFiles                 []string
}

// typeChecker checks mutated packages against the compiled packages that they import. A build for each
// mutation would take an hour.
type typeChecker struct {
	root     string
	fset     *token.FileSet
	importer types.Importer
	packages map[string]listedPackage // by directory
	parsed   map[parsedFile]*ast.File
}

// parsedFile identifies an unchanged file in one of its two forms.
type parsedFile struct {
	name   string
	bodies bool // whether its functions have their bodies
}

// newTypeChecker compiles the packages that the mutations edit, unless Go's cache has them.
func newTypeChecker(t *testing.T, root string, all []mutation) *typeChecker {
	t.Helper()
	args := []string{"list", "-export", "-deps", "-json=ImportPath,Dir,Export,GoFiles"}
	for _, m := range all {
		for _, e := range m.edits() {
			args = append(args, "./"+path.Dir(e.file))
		}
	}
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Dir, cmd.Stderr = root, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	c := &typeChecker{root: root, fset: token.NewFileSet(), packages: map[string]listedPackage{}, parsed: map[parsedFile]*ast.File{}}
	exports := map[string]string{}
	for listing := json.NewDecoder(bytes.NewReader(out)); listing.More(); {
		var p listedPackage
		if err := listing.Decode(&p); err != nil {
			t.Fatal(err)
		}
		c.packages[p.Dir], exports[p.ImportPath] = p, p.Export
	}
	c.importer = importer.ForCompiler(c.fset, "gc", func(name string) (io.ReadCloser, error) { return os.Open(exports[name]) })
	return c
}

// check returns the compiler's errors for the packages that m edits.
func (c *typeChecker) check(m *mutation) error {
	edited := map[string]string{} // the mutated text, by the file's name
	onlyBodies := true
	for _, e := range m.edits() {
		name := filepath.Join(c.root, filepath.FromSlash(e.file))
		text, known := edited[name]
		if !known {
			b, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			text = string(b)
		}
		mutated, err := e.mutate(text)
		if err != nil {
			return err
		}
		edited[name] = mutated
		onlyBodies = onlyBodies && changesOnlyBodies(text, mutated)
	}
	var errs []error
	checked := map[string]bool{}
	for name := range edited {
		if dir := filepath.Dir(name); !checked[dir] {
			checked[dir] = true
			errs = append(errs, c.checkPackage(c.packages[dir], edited, !onlyBodies))
		}
	}
	return errors.Join(errs...)
}

// changesOnlyBodies reports whether an edit cannot affect the package's other files.
func changesOnlyBodies(before, after string) bool {
	was, errWas := parseSource(before)
	is, errIs := parseSource(after)
	if errWas != nil || errIs != nil {
		return false
	}
	_, ok := branchesOf("", was, is)
	return ok
}

// checkPackage checks the edited files of p. It checks the functions of its other files only if whole is set.
func (c *typeChecker) checkPackage(p listedPackage, edited map[string]string, whole bool) error {
	var files []*ast.File
	for _, base := range p.GoFiles {
		name := filepath.Join(p.Dir, base)
		var f *ast.File
		var err error
		if text, ok := edited[name]; ok {
			f, err = parser.ParseFile(c.fset, name, text, parser.SkipObjectResolution)
		} else {
			f, err = c.parse(parsedFile{name, whole})
		}
		if err != nil {
			return err
		}
		files = append(files, f)
	}
	var errs []error
	cfg := types.Config{Importer: c.importer, Error: func(err error) {
		// A file without its bodies has unused imports.
		if e, ok := errors.AsType[types.Error](err); !ok || whole || edited[c.fset.Position(e.Pos).Filename] != "" {
			errs = append(errs, err)
		}
	}}
	_, _ = cfg.Check(p.ImportPath, c.fset, files, nil) // cfg.Error gets the errors
	return errors.Join(errs...)
}

func (c *typeChecker) parse(key parsedFile) (*ast.File, error) {
	if f := c.parsed[key]; f != nil {
		return f, nil
	}
	f, err := parser.ParseFile(c.fset, key.name, nil, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	for _, decl := range f.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok && !key.bodies {
			fn.Body = nil
		}
	}
	c.parsed[key] = f
	return f, nil
}

func TestEveryMutationCompiles(t *testing.T) {
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	all := mutations()
	c := newTypeChecker(t, repository(t), all)
	for _, m := range all {
		if err := c.check(&m); err != nil {
			t.Errorf("%s: %v", m.name, err)
		}
	}
}

func TestTypeCheckerFindsWhatTheCompilerRefuses(t *testing.T) {
	root := smallModule(t).dir
	for _, tc := range []struct{ old, new, want string }{
		{"a + b", "a - b", ""},
		{"a + b", "a + c", "undefined: c"},
		{"return a + b", "c := a; return b", "not used"},
		{"func Add", "func exit() {}\nfunc Add", "redeclared"},
	} {
		m := mutation{file: "add.go", old: tc.old, new: tc.new}
		err := newTypeChecker(t, root, []mutation{m}).check(&m)
		if (err == nil) != (tc.want == "") || (err != nil && !strings.Contains(err.Error(), tc.want)) {
			t.Errorf("%q for %q: got %v, want %q", tc.new, tc.old, err, tc.want)
		}
	}
}
