// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"slices"
	"testing"

	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func TestSubscriptionThatPassesASkipHasDoneOnlyItsRecords(t *testing.T) {
	const end = 1e15
	holes := &wire.Holes{Ranges: []batch.OffsetRange{{From: 3, To: end}}}
	count := lagCount{shard: &Shard{}, view: shard.View{Ceiling: end + 3}, holes: holes}
	u := count.at(end + 2)
	if u.Done != 5 || u.Lag != 1 {
		t.Errorf("it has done %d records, and a lag of %d", u.Done, u.Lag)
	}
}

// allRelocated is a shard whose offsets below the start are all relocated records.
type allRelocated struct {
	lagSource
	visited int
}

func (a *allRelocated) Relocated(from uint64, limit int) (shard.RelocatedPage, *code.Error) {
	page := shard.RelocatedPage{Until: from + uint64(limit)}
	page.Records = slices.Grow(page.Records, limit)[:limit]
	for i := range page.Records {
		page.Records[i].Offset = from + uint64(i)
	}
	a.visited += limit
	return page, nil
}

func TestUnopenedShardIsMeasuredWithOnePage(t *testing.T) {
	for _, records := range []uint64{countPage, 100 * countPage} {
		source, queue := &allRelocated{}, &Shard{}
		queue.cfg.KeepUnsettled = true
		view := shard.View{Start: shard.LogStart{Offset: records}, Ceiling: records}
		count := lagCount{shard: queue, core: source, view: view, holes: &wire.Holes{}, from: records, budget: maxCounted}
		u := count.unopened()
		if source.visited != countPage || u.Lag != int64(records) || u.Sparse != (records > countPage) {
			t.Errorf("of %d records, it has visited %d, and reports %+v", records, source.visited, u)
		}
	}
}
