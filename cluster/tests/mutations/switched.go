// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file compiles many mutations into one copy of the tree, where an environment variable selects
// one of them. Otherwise each would recompile its package and all that import it, which takes hours.
//
// A mutated function begins with a branch that runs the mutated body instead. A mutation that changes
// anything but bodies, or whose branch does not compile, is left out and gets a build of its own.

// switchVariable names the mutation that is active.
const switchVariable = "ACTIVE_MUTATION"

// branch is the text that selects a mutated body, and its position in the unchanged file.
type branch struct {
	mutation string
	at       int
	text     string
}

// source is a parsed file.
type source struct {
	text string
	file *ast.File
}

func parseSource(text string) (source, error) {
	file, err := parser.ParseFile(token.NewFileSet(), "", text, parser.SkipObjectResolution)
	return source{text, file}, err
}

func (s source) offset(p token.Pos) int { return int(p - s.file.FileStart) }

func (s source) between(from, to token.Pos) string { return s.text[s.offset(from):s.offset(to)] }

// branchesOf returns the branches that turn the file was into is, and reports whether that is possible.
func branchesOf(name string, was, is source) (branches []branch, ok bool) {
	if len(was.file.Decls) != len(is.file.Decls) {
		return nil, false
	}
	for i, decl := range was.file.Decls {
		changed := is.file.Decls[i]
		if was.between(decl.Pos(), decl.End()) == is.between(changed.Pos(), changed.End()) {
			continue
		}
		f, wasFunc := decl.(*ast.FuncDecl)
		g, isFunc := changed.(*ast.FuncDecl)
		if !wasFunc || !isFunc || was.between(f.Pos(), f.Body.Pos()) != is.between(g.Pos(), g.Body.Pos()) {
			return nil, false
		}
		// The line directive makes the compiler name the mutation in its errors.
		body := fmt.Sprintf("/*line %s:1*/%s", marker(name), is.between(g.Body.Pos(), g.Body.End()))
		call := fmt.Sprintf("func() %s(); return", body)
		if f.Type.Results != nil {
			call = fmt.Sprintf("return func() %s %s()", was.between(f.Type.Params.End(), f.Body.Pos()), body)
		}
		text := fmt.Sprintf("\nif activeMutation == %q { %s }/*line unchanged:1*/\n", name, call)
		branches = append(branches, branch{name, was.offset(f.Body.Lbrace) + 1, text})
	}
	return branches, len(branches) > 0
}

func marker(mutation string) string { return "mutation=" + mutation + "=" }

// switchboard is the unchanged text of the files that mutations edit, and the branches to add to each.
type switchboard struct {
	sources  map[string]source
	branches map[string][]branch
	switched map[string]bool // by the mutation's name
}

// add adds a mutation's branches, if it can be switched.
func (b *switchboard) add(root string, m *mutation) error {
	texts := map[string]string{}
	for _, e := range m.edits() {
		if _, known := b.sources[e.file]; !known {
			text, err := os.ReadFile(filepath.Join(root, filepath.FromSlash(e.file)))
			if err != nil {
				return err
			}
			if b.sources[e.file], err = parseSource(string(text)); err != nil {
				return err
			}
		}
		text, edited := texts[e.file]
		if !edited {
			text = b.sources[e.file].text
		}
		text, err := e.mutate(text)
		if err != nil {
			return err
		}
		texts[e.file] = text
	}
	found := map[string][]branch{}
	for file, text := range texts {
		is, err := parseSource(text)
		if err != nil {
			return err
		}
		branches, ok := branchesOf(m.name, b.sources[file], is)
		if !ok {
			return nil
		}
		found[file] = branches
	}
	for file, branches := range found {
		b.branches[file] = append(b.branches[file], branches...)
	}
	b.switched[m.name] = true
	return nil
}

// write puts the branches of the switched mutations into the copy, and returns the changed packages.
func (b *switchboard) write(root string) (packages []string, err error) {
	for file, branches := range b.branches {
		s := b.sources[file]
		text := s.text
		slices.SortStableFunc(branches, func(x, y branch) int { return y.at - x.at }) // so that positions stay valid
		for _, x := range branches {
			if b.switched[x.mutation] {
				text = text[:x.at] + x.text + text[x.at:]
			}
		}
		name := filepath.Join(root, filepath.FromSlash(file))
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			return nil, err
		}
		variable := fmt.Sprintf("package %s\n\nimport \"os\"\n\nvar activeMutation = os.Getenv(%q)\n", s.file.Name, switchVariable)
		if err := os.WriteFile(filepath.Join(filepath.Dir(name), "active_mutation.go"), []byte(variable), 0o644); err != nil {
			return nil, err
		}
		packages = append(packages, "./"+path.Dir(file))
	}
	return packages, nil
}

// installSwitches adds to the copy as many of the mutations as it can, and returns their names.
func (s *scratch) installSwitches(ctx context.Context, all []mutation) (switched map[string]bool, err error) {
	b := &switchboard{sources: map[string]source{}, branches: map[string][]branch{}, switched: map[string]bool{}}
	for i := range all {
		_ = b.add(s.dir, &all[i]) // the mutation's own build reports the fault
	}
	for {
		packages, err := b.write(s.dir)
		if err != nil || len(packages) == 0 {
			return b.switched, err
		}
		out, err := s.build(ctx, append([]string{"build", "-trimpath"}, packages...)...)
		if err == nil {
			return b.switched, nil
		}
		before := len(b.switched)
		maps.DeleteFunc(b.switched, func(name string, _ bool) bool { return strings.Contains(out, marker(name)) })
		if len(b.switched) == before {
			return nil, fmt.Errorf("build the tree: %w\n%s", err, tail(out))
		}
	}
}
