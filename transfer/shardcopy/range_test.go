// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"errors"
	"slices"
	"testing"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
)

func TestTrimSurvivesAPowerCut(t *testing.T) {
	fsys := memfs.New(nil)
	tail, later := segmentPath("/", 0), segmentPath("/", 5)
	err := errors.Join(vfs.WriteFile(fsys, tail, []byte("kept, cut")), vfs.WriteFile(fsys, later, []byte("removed")))
	if err == nil {
		_, err = Trim(fsys, "/", Range{Size: 4}, Range{})
	}
	if err != nil {
		t.Fatal(err)
	}
	left := fsys.Crash(nil)
	bases, _ := Segments(left, "/")
	text, _ := vfs.ReadFile(left, tail, 100)
	if !slices.Equal(bases, []uint64{0}) || string(text) != "kept" {
		t.Errorf("the segments %v are left, and the first has %q", bases, text)
	}
}
