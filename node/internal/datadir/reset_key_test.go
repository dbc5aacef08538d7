// SPDX-License-Identifier: Apache-2.0

package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
)

func TestResetKeyIsFlushedAndReplacesWhatAPowerCutLeft(t *testing.T) {
	for name, left := range map[string][]byte{"no file": nil, "empty": {}, "zeros": make([]byte, 32)} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if left != nil {
				if err := os.WriteFile(filepath.Join(dir, "reset.key"), left, 0o600); err != nil {
					t.Fatal(err)
				}
			}
			flushes := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync, faultfs.SyncDir}}
			fsys := faultfs.Wrap(vfs.OS(), flushes)
			first := [32]byte{1}
			for _, fresh := range [][32]byte{first, {2}} {
				if key, err := ResetKey(fsys, dir, fresh); err != nil || *key != first {
					t.Fatalf("the key is %x (%v), want %x", key, err, first)
				}
			}
			if n := flushes.Seen(); n != 2 {
				t.Errorf("%d flushes, want those of the file and its directory", n)
			}
		})
	}
}
