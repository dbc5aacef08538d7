// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/fstest"
)

func module(t *testing.T, sources map[string]string) string {
	t.Helper()
	files := fstest.MapFS{"go.mod": {Data: []byte("module m\ngo 1.26\n")}}
	for dir, source := range sources {
		files[dir+"/p.go"] = &fstest.MapFile{Data: []byte("package p\n" + source)}
	}
	dir := t.TempDir()
	if err := os.CopyFS(dir, files); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestCompareReportsOnlyBreakingChanges(t *testing.T) {
	before := module(t, map[string]string{
		"changed": "const C = 1", "gone": "func F() {}", "empty": "", "grown": "func F() {}", "internal/x": "func F() {}",
	})
	after := module(t, map[string]string{"changed": "const C = 2", "grown": "func F() {}\nfunc G() {}"})
	broken, compared, err := compare(t.Context(), before, after)
	want := []string{"m/changed: C: value changed from 1 to 2", "m/gone: removed"}
	if err != nil || compared != 3 || !slices.Equal(broken, want) {
		t.Errorf("compare = %q, %d, %v; want %q, 3", broken, compared, err, want)
	}
}

func TestMovedTypeKeepsItsFields(t *testing.T) {
	moved["m/old"] = "m/current"
	defer delete(moved, "m/old")
	const user = "import p \"m/old\"\nfunc F() *p.T { return nil }"
	before := module(t, map[string]string{"old": "type T struct{ A, B int }", "user": user})
	for fields, want := range map[string][]string{"A, B": nil, "A": {"m/old: T.B: removed"}} {
		after := module(t, map[string]string{
			"old": "import p \"m/current\"\ntype T = p.T", "current": "type T struct{ " + fields + " int }", "user": user,
		})
		if broken, _, err := compare(t.Context(), before, after); err != nil || !slices.Equal(broken, want) {
			t.Errorf("fields %s: compare = %q, %v; want %q", fields, broken, err, want)
		}
	}
}

func TestListMustNameExactlyTheImportablePackages(t *testing.T) {
	dir := module(t, map[string]string{"a": "func F() {}", "empty": "", "internal/x": "func F() {}"})
	for list, ok := range map[string]bool{"# comment\nm/a # why\n": true, "": false, "m/a\nm/empty\n": false} {
		if err := os.WriteFile(filepath.Join(dir, listName), []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkList(t.Context(), dir); (err == nil) != ok {
			t.Errorf("list %q: %v", list, err)
		}
	}
}
