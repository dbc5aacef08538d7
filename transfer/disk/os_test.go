// SPDX-License-Identifier: Apache-2.0

//go:build unix

package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestModesAndLinksOnTheRealFileSystem(t *testing.T) {
	fsys, dir := OS(), filepath.Join(t.TempDir(), "a", "b")
	in := func(name string) string { return filepath.Join(dir, name) }
	err := errors.Join(
		MakeRoot(fsys, dir), WriteUnflushed(fsys, in("file"), []byte("secret")),
		Share(fsys, in("file"), in("link")), Duplicate(fsys, in("file"), in("copy")),
		Duplicate(fsys, in("file"), in("public")), MakePublic(fsys, in("public")),
	)
	if err != nil {
		t.Fatal(err)
	}
	infos := map[string]os.FileInfo{}
	for name, want := range map[string]os.FileMode{"..": 0o700, ".": 0o700, "file": 0o600, "link": 0o600, "copy": 0o600, "public": 0o644} {
		if infos[name], err = os.Stat(in(name)); err != nil {
			t.Fatal(err)
		}
		if got := infos[name].Mode().Perm(); got != want {
			t.Errorf("%s has mode %v, want %v", name, got, want)
		}
	}
	if !os.SameFile(infos["file"], infos["link"]) || os.SameFile(infos["file"], infos["copy"]) {
		t.Error("want Share to link the file, and Duplicate to copy it")
	}
	if err := Mkdir(fsys, dir); !errors.Is(err, os.ErrExist) {
		t.Errorf("Mkdir of an existing directory: got %v, want ErrExist", err)
	}
}
