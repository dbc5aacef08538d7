// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"sort"

	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// horizon marks the deletions below a log's start that leave no trace in its batches. In a cache,
// compaction has removed no deleted key's tombstone at or above offset. In a queue, the messages
// below offset are trimmed, or settled and deleted, although relocated copies may still be stored.
type horizon struct {
	offset uint64
	at     LogStart // the log's start after the last such deletion, or a later one
	// trimmed is the offset below which a trim has deleted a cache's records. No key has its value there.
	trimmed uint64
}

// raise returns the horizon after a deletion below offset, which left the log's start at the given position.
func (h horizon) raise(offset uint64, start LogStart) horizon {
	return horizon{offset: max(h.offset, offset), at: start, trimmed: h.trimmed}
}

// startEntries encodes a start, after its horizon and the passes unless those have their defaults.
func (seq *sequencer) startEntries(start LogStart, h horizon) []batch.Entry {
	if h.offset == seq.assumedHorizon(start) && len(seq.passes) == 0 && h.trimmed == 0 {
		return []batch.Entry{batch.LogStart(start)}
	}
	return []batch.Entry{batch.Horizon{Offset: h.offset, Passes: seq.passes, Trimmed: h.trimmed}, batch.LogStart(start)}
}

// assumedHorizon returns the horizon of a start that has none. It errs towards reporting a gap in a
// cache, and towards keeping messages in a queue.
func (seq *sequencer) assumedHorizon(start LogStart) uint64 {
	if seq.cfg.KeepNewest {
		return start.Offset
	}
	return 0
}

// replayStart applies a stored start. h is nil if its batch has no horizon.
func (seq *sequencer) replayStart(start LogStart, h *batch.Horizon) {
	seq.start = start
	seq.tier.forgetBelow(start)
	seq.horizon = horizon{offset: seq.assumedHorizon(start), at: start}
	seq.passes = nil
	if h != nil {
		seq.horizon.offset = h.Offset
		seq.horizon.trimmed = h.Trimmed
		seq.passes = h.Passes
	}
}

// pendingHorizon returns the horizon once all pending batches commit.
func (seq *sequencer) pendingHorizon() horizon {
	if n := len(seq.moves); n > 0 {
		return seq.moves[n-1].horizon
	}
	return seq.horizon
}

// RelocatedPage lists part of the records that a compacted log holds below its start.
type RelocatedPage struct {
	// Records are all those from the requested offset up to Until, in offset order.
	Records []keyindex.Relocated
	Until   uint64
	Start   LogStart

	lost horizon
}

// Missed reports whether a hole in the page that begins at offset may hide a deletion from a reader.
// That is a removed tombstone in a cache, and any deleted message in a queue. since is the log's
// start when the reader last needed nothing that had been deleted, or zero if that is unknown.
func (p *RelocatedPage) Missed(offset uint64, since LogStart) bool {
	if offset < p.lost.trimmed { // such a trim need not have moved the start
		return true
	}
	return offset < p.lost.offset && (since.Sequence < p.lost.at.Sequence || since.Offset < p.lost.at.Offset)
}

// Relocated returns up to limit of the records below the log's start, from an offset on. While they
// are being indexed, the error is [code.Opening].
func (c *Core) Relocated(from uint64, limit int) (RelocatedPage, *code.Error) {
	start := c.log.start
	page := RelocatedPage{Until: max(from, start.Offset), Start: start, lost: horizon{offset: start.Offset, at: start}}
	if c.cfg.KeepNewest {
		page.lost = c.log.horizon
	}
	if from >= start.Offset {
		return page, nil
	}
	if err := c.checkRelocated(); err != nil {
		return RelocatedPage{}, err
	}
	add := func(at keyindex.Relocated) bool {
		if at.Offset >= start.Offset || len(page.Records) == limit {
			page.Until = min(at.Offset, start.Offset)
			return false
		}
		page.Records = append(page.Records, at)
		return true
	}
	switch {
	case c.cfg.KeepNewest:
		c.keys.index.AscendRelocated(max(from, c.log.horizon.trimmed), add)
	case c.cfg.KeepUnsettled:
		rowsOf(&c.queue.places).Ascend(from, func(offset uint64, x place) bool {
			return add(keyindex.Relocated{Offset: offset, Sequence: x.sequence})
		})
	}
	return page, nil
}

// checkRelocated returns an error until the relocated records are indexed.
func (c *Core) checkRelocated() *code.Error {
	switch {
	case c.cfg.KeepNewest && c.keys.refusal != nil:
		refusal := *c.keys.refusal // callers add details
		return &refusal
	case c.cfg.KeepNewest && !c.keys.ready(), c.cfg.KeepUnsettled && !c.queue.places.ready:
		return code.New(code.Opening, "the shard is still indexing records relocated by compaction").Retry(keysSoon)
	}
	return nil
}

// earliest returns the offset of the oldest record that a replay delivers, or the start's if there
// is none below it. Until the relocated records are indexed, it returns a lower bound.
func (c *compactor) earliest() uint64 {
	switch {
	case c.cfg.KeepNewest && c.keys.ready():
		return c.keys.earliest
	case c.cfg.KeepUnsettled && c.queue.places.ready:
		if oldest, _, ok := rowsOf(&c.queue.places).Min(); ok {
			return min(oldest, c.log.start.Offset)
		}
	case c.cfg.KeepNewest, c.cfg.KeepUnsettled:
		return c.log.horizon.trimmed
	}
	return c.log.start.Offset
}

// unbroken is like earliest, but returns the offset after the last hole among a queue's relocated messages.
func (c *compactor) unbroken() uint64 {
	if !c.cfg.KeepUnsettled || !c.queue.places.ready {
		return c.earliest()
	}
	rows, start := rowsOf(&c.queue.places), c.log.start.Offset
	if _, adjoins := rows.Get(start - 1); !adjoins { // the usual case, which must be cheap: each round needs a view
		return start
	}
	offsetAt := func(i int) uint64 {
		offset, _, _ := rows.GetAt(i)
		return offset
	}
	below := sort.Search(rows.Len(), func(i int) bool { return offsetAt(i) >= start })
	// No hole follows a row if as many rows as offsets remain before the start.
	return offsetAt(sort.Search(below, func(i int) bool { return start-offsetAt(i) == uint64(below-i) }))
}

// pendingEarliest returns the earliest offset of a stream or queue once all pending batches commit.
func (c *compactor) pendingEarliest() uint64 {
	return c.queue.places.earliest(c.log.pendingStart(), c.log.pendingHorizon())
}

// earliest returns the first offset that a start and a horizon leave.
func (p *places) earliest(start LogStart, h horizon) uint64 {
	rowsOf(p).Ascend(h.offset, func(offset uint64, x place) bool {
		if x.sequence >= start.Sequence {
			start.Offset = min(start.Offset, offset)
		}
		return x.sequence < start.Sequence
	})
	return start.Offset
}

// started makes the index forget the relocated records in deleted segments.
func (k *keys) started() {
	if !k.ready() {
		return
	}
	k.index.DropRelocated(k.log.start.Sequence)
	k.earliest = k.log.start.Offset
	k.index.AscendRelocated(k.log.horizon.trimmed, func(oldest keyindex.Relocated) bool {
		k.earliest = min(k.earliest, oldest.Offset)
		return false
	})
}

// CheckReplay is like [Core.CheckResume] for a reader that also reads relocated records. No offset
// of a cache is too old for it, because the holes are not losses.
func (c *Core) CheckReplay(offset, gen uint64) *code.Error {
	refused := c.CheckResume(offset, gen)
	if refused == nil || refused.Code != code.OutOfRange {
		return refused
	}
	v := c.View()
	if offset < v.Start.Offset && (c.cfg.KeepNewest || !v.Misses(offset, v.Earliest)) {
		return c.checkRelocated()
	}
	v.Start.Offset = v.Earliest
	return v.OutOfRange(offset)
}
