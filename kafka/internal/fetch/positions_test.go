// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"testing"

	"margay.dev/kafka/internal/catalog"
	"margay.dev/wire/batch"
)

func TestPositionInAReplacedLogIsRefusedOnce(t *testing.T) {
	name, old, current := catalog.PartitionName{Topic: "t"}, batch.LogID{1}, batch.LogID{2}
	var p positions
	p.served(name, span{old, 10, 20})
	for _, offset := range []uint64{0, 9, 21} {
		if p.dropStale(name, current, offset) {
			t.Errorf("offset %d is refused, although the consumer has sought it", offset)
		}
	}
	if p.dropStale(name, old, 20) {
		t.Error("a position in the current log is refused")
	}
	if first, second := p.dropStale(name, current, 20), p.dropStale(name, current, 20); !first || second {
		t.Errorf("a stale position is refused: %v, and again: %v", first, second)
	}

	p.served(name, span{old, 10, 20})
	p.listed(name, current, 20)
	if p.dropStale(name, current, 20) {
		t.Error("an offset from ListOffsets is refused")
	}
}
