// SPDX-License-Identifier: Apache-2.0

package memfs

import (
	"errors"
	"testing"

	"margay.dev/storage/vfs"
)

func TestCloneKeepsWhatIsUnflushedAsUnflushed(t *testing.T) {
	fsys := New(nil)
	ok(t, vfs.WriteFile(fsys, "old", []byte("flushed")))
	f := must[vfs.File](t)(fsys.Create("new"))
	put(t, f, []byte("one"), 0)
	clone := fsys.Clone()
	put(t, f, []byte("two"), 0)
	ok(t, fsys.Remove("old"))
	ok(t, fsys.SyncDir("/"))
	for _, c := range []struct {
		what, want string
		step       func()
	}{
		{"nothing", "flushed -", func() {}},
		{"the name", "flushed ", func() { ok(t, clone.SyncDir("/")) }},
		{"the bytes", "flushed one", func() { ok(t, must[vfs.File](t)(clone.OpenFile("new")).Sync()) }},
	} {
		c.step()
		left := clone.Crash(nil)
		if got := get(t, left, "old") + " " + get(t, left, "new"); got != c.want {
			t.Errorf("after a flush of %s: got %q, want %q", c.what, got, c.want)
		}
	}
	if clone.Used() != 2*blockSize {
		t.Errorf("the clone uses %d bytes, want two blocks", clone.Used())
	}
}

func TestLinksAreOneFile(t *testing.T) {
	fsys := New(nil)
	ok(t, vfs.WriteFile(fsys, "a", []byte("one")))
	ok(t, fsys.Link("a", "b"))
	if err := fsys.Link("a", "b"); !errors.Is(err, vfs.ErrExist) {
		t.Errorf("a second link: got %v, want ErrExist", err)
	}
	if got := get(t, fsys.Crash(nil), "b"); got != "-" {
		t.Errorf("an unflushed link has survived with %q", got)
	}
	ok(t, fsys.SyncDir("/"))
	for what, copied := range map[string]*FS{"a crash": fsys.Crash(nil), "a clone": fsys.Clone()} {
		put(t, must[vfs.File](t)(copied.OpenFile("a")), []byte("two"), 0)
		ok(t, copied.Remove("a"))
		if got := get(t, copied, "b"); got != "two" || copied.Used() != blockSize {
			t.Errorf("after %s, the link has %q and the disk %d bytes", what, got, copied.Used())
		}
	}
}
