// SPDX-License-Identifier: Apache-2.0

package main

import (
	"os"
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
		"changed": "const C = 1", "gone": "", "grown": "func F() {}", "internal/x": "func F() {}",
	})
	after := module(t, map[string]string{"changed": "const C = 2", "grown": "func F() {}\nfunc G() {}"})
	broken, compared, err := compare(t.Context(), before, after)
	want := []string{"m/changed: C: value changed from 1 to 2", "m/gone: removed"}
	if err != nil || compared != 3 || !slices.Equal(broken, want) {
		t.Errorf("compare = %q, %d, %v; want %q, 3", broken, compared, err, want)
	}
}
