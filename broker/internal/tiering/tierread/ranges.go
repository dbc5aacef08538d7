// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"slices"

	"margay.dev/storage/segment"
	"margay.dev/wire/batch"
)

// This file chooses the ranges to fetch. Each range of a sequential reader is twice as large as the last,
// so a reader that needs one record downloads little, and a replay needs few requests.

const (
	firstRange = 256 << 10
	maxRange   = 4 << 20
	// aheadRanges is the most ranges that are fetched ahead of one reader, concurrently.
	aheadRanges = 4
	// rangeShare divides a reader's share of the cache into ranges. The rest is for its read-ahead, and for
	// spent ranges, which a group's consumers read after its scan.
	rangeShare = 4
)

// newRange returns a range that begins at an entry of an index, and ends before any other range. previous
// is the range that its reader has read before, or nil. The caller holds mu.
func (c *Cache) newRange(index *piece, first int, previous *piece) *piece {
	c.spendAbandoned()
	nominal := int64(firstRange)
	if previous != nil {
		nominal = min(2*previous.nominal, maxRange)
	}
	share := c.cfg.Bytes / int64(rangeShare*(c.wantedRanges+1))
	nominal = max(min(nominal, share), segment.Stride)

	o, from := index.object, index.entries[first].Position
	limit := from + nominal
	if next := o.rangesBefore(from); next < len(o.ranges) {
		limit = min(limit, o.ranges[next].position)
	}
	last := lastBefore(index.entries, func(e segment.Entry) bool { return e.Position > limit })
	last = max(last, first+1) // a single batch may be larger
	return &piece{
		object: o, kind: rangePiece, tenant: index.tenant, position: from, size: index.entries[last].Position - from, nominal: nominal,
		entries: slices.Clone(index.entries[first : last+1]), // a part would keep the whole index in memory
	}
}

// rangeEndingAt returns the range that ends at a position, or nil.
func (o *object) rangeEndingAt(position int64) *piece {
	if n := o.rangesBefore(position); n > 0 && o.ranges[n-1].end().Position == position {
		return o.ranges[n-1]
	}
	return nil
}

// advance records a read of p, which is in rows[0]. atEnd means that the read has reached p's end.
func (a *Archive) advance(rows []batch.TierRow, p *piece, atEnd, sequential bool) {
	c := a.Cache
	c.mu.Lock()
	defer c.mu.Unlock()
	// Ahead of the eviction of p, from whose size the next range's follows.
	if sequential && p.err == nil && !c.cfg.Inline {
		a.readAhead(rows, p)
	}
	if !atEnd {
		return
	}
	c.spend(p)
	if p.end().Sequence == rows[0].ToSequence {
		c.spend(p.object.index)
	}
	c.dispatch() // a fetch may be waiting for this memory
}

// readAhead requests the ranges after p. The caller holds Cache.mu.
func (a *Archive) readAhead(rows []batch.TierRow, p *piece) {
	c := a.Cache
	count := aheadRanges
	if p.nominal <= firstRange { // the reader may want no more than p, or there are many readers
		count = 1
	}
	for range count {
		if p.end().Sequence == rows[0].ToSequence {
			rows = rows[1:]
		}
		if len(rows) == 0 {
			return
		}
		seq := max(p.end().Sequence, rows[0].FromSequence)
		at := func(e segment.Entry) bool { return e.Sequence > seq }
		next := a.objectOf(rows[0]).rangeAt(at)
		c.touch(next)
		if next == nil {
			next = a.requestAhead(rows[0], at, p)
		}
		if next == nil || next.err != nil {
			return
		}
		p = next
	}
}

// requestAhead requests the range of a target, or else the index that it needs. It returns nil unless it
// has requested the range. The caller holds Cache.mu.
func (a *Archive) requestAhead(row batch.TierRow, at target, previous *piece) *piece {
	c := a.Cache
	// Read-ahead must not take the fetch permits or the memory for which other readers wait.
	if c.queue.length > 0 || c.wantedBytes+2*previous.nominal > c.cfg.Bytes/2 {
		return nil
	}
	index, err := a.indexOf(row)
	if err != nil {
		return nil // the reader meets the error when it gets there
	}
	first := lastBefore(index.entries, at)
	if first < 0 || first == len(index.entries)-1 {
		return nil
	}
	p := c.newRange(index, first, previous)
	if c.request(p) != nil {
		return nil
	}
	return p
}
