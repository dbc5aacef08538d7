// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const (
	// maxCounted bounds the relocated records that one measurement visits, because it blocks the shard's writer.
	maxCounted = 250_000
	countPage  = 1024
)

// lagSource is the part of [shard.Core] that a [lagCount] reads.
type lagSource interface {
	Cursors() []shard.Cursor
	Relocated(from uint64, limit int) (shard.RelocatedPage, *code.Error)
}

// lagCount measures the readers of a shard, on its loop. A reader below the start of a cache or a queue still gets
// the records that compaction has relocated. Readers are measured in descending order, so that one pass over those
// records serves them all.
type lagCount struct {
	shard *Shard
	core  lagSource
	view  shard.View
	holes *wire.Holes

	from      uint64 // offset from which the relocated records are counted
	relocated uint64 // their number
	isBound   bool   // relocated includes offsets that were not visited
	budget    int    // records that may still be visited
}

func (s *Shard) newLagCount(c *shard.Core, holes *wire.Holes) *lagCount {
	v := c.View()
	return &lagCount{shard: s, core: c, view: v, holes: holes, from: v.Start.Offset, budget: maxCounted}
}

// ofCursors measures the durable subscriptions at now (us).
func (l *lagCount) ofCursors(now int64) (all []brokerapi.ConsumerUsage) {
	cursors := l.core.Cursors()
	slices.SortStableFunc(cursors, func(a, b shard.Cursor) int { return cmp.Compare(b.Offset, a.Offset) })
	for _, x := range cursors {
		u := l.at(x.Offset)
		u.Name = x.Name
		u.Updated = time.UnixMicro(x.Updated).UTC()
		u.Active = hasRunningProcessor(x, now)
		all = append(all, u)
	}
	return all
}

// unopened measures a subscription that has not opened an added shard yet. It must be the last measurement.
// Most shards have no such reader, so it visits only one more page of relocated records, and bounds the rest.
func (l *lagCount) unopened() brokerapi.ConsumerUsage {
	l.budget = min(l.budget, countPage)
	return l.at(0)
}

// at measures a subscription at an offset, which must not exceed that of an earlier call.
func (l *lagCount) at(offset uint64) brokerapi.ConsumerUsage {
	v := &l.view
	l.countFrom(max(offset, v.Earliest))
	return brokerapi.ConsumerUsage{
		Kind:   control.ConsumerSubscription,
		Lag:    int64(l.relocated + l.holes.Outside(max(offset, v.Start.Offset), v.Ceiling)),
		Lost:   int64(l.shard.lostBy(v, offset)),
		Sparse: l.isBound || v.MayHaveUnlistedSkips(offset),
		Done:   l.holes.Outside(0, offset), // passing a skip is no work
	}
}

// countFrom extends the count of relocated records down to an offset.
func (l *lagCount) countFrom(offset uint64) {
	for next := offset; next < l.from; {
		page, ok := l.pageAt(next)
		if !ok {
			l.relocated += l.holes.Outside(next, l.from)
			l.isBound = true
			break
		}
		for _, r := range page.Records {
			if r.Offset < l.from {
				l.relocated++
			}
		}
		l.budget -= len(page.Records)
		next = page.Until
	}
	l.from = min(l.from, offset)
}

// pageAt returns uncounted records from an offset on, or false if the budget is used up or they are not indexed.
func (l *lagCount) pageAt(offset uint64) (shard.RelocatedPage, bool) {
	if l.budget <= 0 {
		return shard.RelocatedPage{}, false
	}
	page, notIndexed := l.core.Relocated(offset, int(min(l.from-offset, countPage)))
	return page, notIndexed == nil
}

// lostBy counts the deleted records that a reader at an offset has missed. Caches and queues delete only the
// records that their rules no longer need, so their readers lose none.
func (s *Shard) lostBy(v *shard.View, offset uint64) uint64 {
	if s.Compacted() || !v.Misses(offset, v.Start.Offset) {
		return 0
	}
	return s.Unreserved(offset, v.Start.Offset)
}
