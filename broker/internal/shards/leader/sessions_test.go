// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"slices"
	"testing"

	"margay.dev/wire/control"
)

func TestOldConnectionCannotEndAMovedSession(t *testing.T) {
	var r Sessions
	var ref control.ShardRef
	r.Swap(ref, 7, "old")
	if previous := r.Swap(ref, 7, "new"); previous != "old" {
		t.Fatalf("the previous owner is %v", previous)
	}
	r.ifOwner(ref, 7, "old", func() { t.Error("the old connection still owns the session") })
	if r.Release(ref, 7, "old") || !slices.Equal(r.Connected(ref), []uint64{7}) {
		t.Fatal("the old connection ended the session")
	}
	if !r.Release(ref, 7, "new") || len(r.byShard) != 0 {
		t.Fatalf("left after the release: %v", r.byShard)
	}
}
