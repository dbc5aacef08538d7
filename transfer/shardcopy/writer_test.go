// SPDX-License-Identifier: Apache-2.0

package shardcopy

import (
	"testing"

	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/control"
)

func TestOnlyTheCopysOwnEntriesMoveItsStart(t *testing.T) {
	w := NewWriter(nil, "", control.ShardRef{}, Range{Needed: 12, Tail: 30, Size: 1, Length: 35}, []uint64{0, 10, 20, 30})
	if err := w.Apply(&wire.CopyEvent{Kind: wire.FeedReached, Value: 30}); err != nil || w.Range().First != 10 {
		t.Errorf("the range is %+v, and the error %v; want it to begin at 10", w.Range(), err)
	}
}

func TestRangeHoldsOnlyLiveBatches(t *testing.T) {
	r := Range{First: 10, Needed: 12, Tail: 30, Size: 1, Length: 35, Gaps: []storage.Gap{{FromSequence: 20, ToSequence: 25}}}
	for span, want := range map[[2]uint64]bool{
		{0, 12}: false, {0, 13}: true, {20, 25}: false, {19, 25}: true, {20, 26}: true, {34, 99}: true, {35, 99}: false,
	} {
		if got := r.Holds(span[0], span[1]); got != want {
			t.Errorf("sequences %v: got %v", span, got)
		}
	}
}
