// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"
	"time"

	"margay.dev/wire/batch"
)

// It applies the rule alone, because a whole core would take minutes for five million ticks.
func TestTenYearsOfSegmentAgesStayBelowTheRowLimit(t *testing.T) {
	const minutes, rowBytes = 10 * 366 * 24 * 60, 64
	for perMinute, mostRows := range map[int64]int{250: 1000, 100 << 10: 20_000, 10 << 20: RowLimit} {
		seq := New(Config{Tiered: true, SegmentAge: time.Minute}).log
		open := make([]Segment, 1)
		var repeated int64
		for range minutes {
			seq.segment.bytes += perMinute
			if seq.segment.bytes >= DefaultSegmentBytes || !seq.tooSmallForRow(0, open) {
				seq.segment.bytes = 0
				seq.tier.add(batch.TierRow{})
				repeated += rowBytes * int64(len(seq.tier.rows))
			}
			if len(seq.tier.rows) >= mostRows {
				t.Fatalf("%d bytes a minute take %d rows or more", perMinute, mostRows)
			}
		}
		if data := perMinute * minutes; repeated > data/20 {
			t.Errorf("checkpoints repeat %d bytes of rows for %d bytes of data", repeated, data)
		}
	}
}
