// SPDX-License-Identifier: Apache-2.0

package hot

import (
	"fmt"
	"testing"

	"margay.dev/wire/batch"
)

// A batch that is read twice is kept, for its own opening and sequence only; a large one never is.
func TestHotBatches(t *testing.T) {
	var h Batches
	of := func(opening, seq uint64) batch.Batch { return batch.Batch(fmt.Sprintf("%d/%d", opening, seq)) }
	for opening := range uint64(20) {
		for seq := range uint64(2000) {
			for range 2 {
				h.Offer(opening, seq, of(opening, seq))
			}
			if got := h.Get(opening, seq); string(got) != string(of(opening, seq)) {
				t.Fatalf("%d/%d is %q", opening, seq, got)
			}
		}
	}
	kept := 0
	for opening := range uint64(20) {
		for seq := range uint64(2000) {
			if got := h.Get(opening, seq); got != nil {
				if kept++; string(got) != string(of(opening, seq)) {
					t.Fatalf("%d/%d is %q", opening, seq, got)
				}
			}
		}
	}
	if kept < batchCells/2 || kept > batchCells {
		t.Fatalf("%d of %d cells are used", kept, batchCells)
	}
	h.Offer(99, 1, of(99, 1))
	if h.Get(99, 1) != nil {
		t.Fatal("a batch that was read once is cached")
	}
	for range 3 {
		h.Offer(99, 2, make(batch.Batch, maxBatch+1))
	}
	if h.Get(99, 2) != nil {
		t.Fatal("a large batch is cached")
	}
}
