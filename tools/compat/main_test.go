// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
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

func load(t *testing.T, dir string) api {
	t.Helper()
	packages, err := importable(t.Context(), dir)
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func TestCompareReportsOnlyBreakingChanges(t *testing.T) {
	before := module(t, map[string]string{
		"changed": "const C = 1", "gone": "func F() {}", "empty": "", "grown": "func F() {}", "internal/x": "func F() {}",
	})
	after := module(t, map[string]string{"changed": "const C = 2", "grown": "func F() {}\nfunc G() {}"})
	released := load(t, before)
	broken := compare(released, load(t, after))
	want := []string{"m/changed: C: value changed from 1 to 2", "m/gone: removed"}
	if len(released) != 3 || !slices.Equal(broken, want) {
		t.Errorf("compare = %q in %d packages; want %q in 3", broken, len(released), want)
	}
}

func TestMovedTypeKeepsItsFields(t *testing.T) {
	moved["m/old"] = []string{"m/current"}
	defer delete(moved, "m/old")
	const user = "import p \"m/old\"\nfunc F() *p.T { return nil }"
	before := module(t, map[string]string{"old": "type T struct{ A, B int }", "user": user})
	for fields, want := range map[string][]string{"A, B": nil, "A": {"m/old: T.B: removed"}} {
		after := module(t, map[string]string{
			"old": "import p \"m/current\"\ntype T = p.T", "current": "type T struct{ " + fields + " int }", "user": user,
		})
		if broken := compare(load(t, before), load(t, after)); !slices.Equal(broken, want) {
			t.Errorf("fields %s: compare = %q; want %q", fields, broken, want)
		}
	}
}

func TestListMustNameExactlyTheImportablePackages(t *testing.T) {
	dir := module(t, map[string]string{"a": "func F() {}", "empty": "", "internal/x": "func F() {}"})
	packages := load(t, dir)
	for list, ok := range map[string]bool{"# comment\nm/a # why\n": true, "": false, "m/a\nm/empty\n": false} {
		if err := os.WriteFile(filepath.Join(dir, listName), []byte(list), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := checkList(dir, packages); (err == nil) != ok {
			t.Errorf("list %q: %v", list, err)
		}
	}
}

func TestNewNamesNeedAnException(t *testing.T) {
	forApplications = append(forApplications, "m/app")
	defer func() { forApplications = forApplications[:len(forApplications)-1] }()
	released := load(t, module(t, map[string]string{"a": "type T struct{}", "app": "func F() {}"}))
	dir := module(t, map[string]string{
		"a":          "type T struct{ Field int }\nfunc (T) Method() {}\nconst C = 1\ntype U = T\nfunc private() {}",
		"app":        "func F() {}\nfunc G() {}",
		"app/sub":    "var V int",
		"internal/x": "func F() {}",
	})
	current := load(t, dir)
	const complete = "# comment\n\nm/a C U # why\nm/app/sub V # why\n"
	for _, c := range []struct{ exceptions, wantErr string }{
		{complete, ""},
		{"", "names:\n  m/a C\n  m/a U\n  m/app/sub V\n" + wayOut},
		{"m/a C V # why\n", "names:\n  m/a U\n  m/app/sub V\n" + wayOut},
		{complete + "m/a T Gone # why\nm/app G # why\n", "do not exist:\n  m/a T\n  m/a Gone\n  m/app G\n"},
		{"m/app/sub V # why\nm/a C U #\n", exceptionsName + ":2: want"},
		{"m/a C U # why\nm/app/sub # all of it\n", exceptionsName + ":2: want"},
	} {
		if err := os.WriteFile(filepath.Join(dir, exceptionsName), []byte(c.exceptions), 0o600); err != nil {
			t.Fatal(err)
		}
		err := checkGrowth(dir, released, current)
		if (err == nil) != (c.wantErr == "") || err != nil && !strings.Contains(err.Error(), c.wantErr) {
			t.Errorf("exceptions %q: got %v, want %q", c.exceptions, err, c.wantErr)
		}
	}
}

func TestLiveSelectsAmongTheReleases(t *testing.T) {
	all := []string{"a", "b", "c"}
	for list, want := range map[string][]string{"": {"c"}, "all": all, "a,c": {"a", "c"}, "d": nil, "a,": nil} {
		if got, err := selectLive(all, list); !slices.Equal(got, want) || (err == nil) != (want != nil) {
			t.Errorf("-live %q selects %q, %v; want %q", list, got, err, want)
		}
	}
}
