// SPDX-License-Identifier: Apache-2.0

package fold

import (
	"testing"

	"margay.dev/wire"
)

func TestSnapshotAheadOfLiveChangesIsAtRisk(t *testing.T) {
	w := New(1<<20, false, 1, nil)
	w.Ask(0)
	w.Watched(0, 10, 3, wire.HowLive)
	w.Listed(0, "", true, 11)
	if !w.SnapshotAtRisk(0, 4, false) {
		t.Error("a loss of offset 10 would go unnoticed")
	}
	if w.SnapshotAtRisk(0, 3, false) {
		t.Error("a loss before the watch began resets it")
	}
	w.Live(0, &Change{Kind: Put, Key: "k", Offset: 10, Generation: 3})
	if w.SnapshotAtRisk(0, 4, false) {
		t.Error("the watch is reset although its position covers the snapshot")
	}
}
