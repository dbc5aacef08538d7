// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"

	"margay.dev/wire/batch"
)

// checkpoint starts a segment with a snapshot of the state. It includes pending batches, which is
// safe because rolling them back also removes the checkpoint.
func (c *Core) checkpoint(now int64, eff *Effects) {
	producers := c.producers.entries()
	entries := make([]batch.Entry, 0, len(producers)+2)
	start := c.pendingStart()
	entries = append(entries, c.gens.entry(), batch.LogStart{Sequence: start.Sequence, Offset: start.Offset})
	for _, p := range producers {
		entries = append(entries, p)
	}
	entries = append(append(entries, c.cursors.entries()...), c.lasts.entries()...)
	entries = append(entries, c.dedups.entries()...)
	entries = append(entries, c.groups.Entries()...)
	for _, b := range batch.BuildCheckpoint(entries...) {
		c.append(now, entry{batch: b}, eff)
	}
	c.needsCheckpoint = false
}

// rollFor starts a new segment if a batch of n bytes would overfill the current one. The size
// excludes the checkpoint and must be a multiple of it, or large checkpoints would dominate the
// log.
func (c *Core) rollFor(now, n int64, eff *Effects) {
	s := c.segment
	if s.bytes > 0 && s.bytes+n > c.cfg.SegmentBytes && s.bytes >= checkpointShare*s.checkpoint {
		c.checkpoint(now, eff)
	}
}

// Roll starts a new segment if the newest one holds more than minBytes after its checkpoint. A leader
// calls it before a handover, so that its successor has little to replay.
func (c *Core) Roll(now, minBytes int64, eff *Effects) {
	if c.lost == nil && c.segment.bytes > minBytes {
		c.open(now, eff)
		c.checkpoint(now, eff)
	}
}

// retain applies compaction and the age and size limits. It deletes whole segments, oldest first,
// and never the newest. An aged newest segment is rolled first, so an idle log also expires and
// still records its next offset.
func (c *Core) retain(now int64, segments []Segment, eff *Effects) {
	if c.lost != nil || len(segments) == 0 {
		return
	}
	c.dropAgain(segments, eff)
	c.rollByAge(now, eff)
	switch {
	case c.cfg.KeepNewest:
		c.reclaimHead(now, segments, eff)
		return
	case c.cfg.KeepUnsettled:
		if !c.places.ready { // the lost messages cannot be determined yet
			return
		}
		c.reclaimSettled(now, segments, eff)
		if len(c.moves) > 0 || c.reclaiming {
			return
		}
	}
	var total int64
	for _, s := range segments {
		total += s.Bytes
	}
	start := c.pendingStart()
	for i := 0; i+1 < len(segments); i++ {
		old := c.cfg.MaxAge > 0 && now-segments[i].LastAppendTime > c.cfg.MaxAge.Microseconds()
		// Delete by size only if at least MaxBytes remain.
		if !old && (c.cfg.MaxBytes <= 0 || total-segments[i].Bytes < c.cfg.MaxBytes) {
			break
		}
		total -= segments[i].Bytes
		if next := segments[i+1]; next.BaseSequence > start.Sequence {
			start = LogStart{next.BaseSequence, next.BaseOffset}
		}
	}
	if start == c.pendingStart() || start.Sequence > c.mark {
		return
	}
	c.moveStart(now, start, ByRetention, eff)
}

// rollByAge ends a segment whose oldest batch has reached the segment age.
func (c *Core) rollByAge(now int64, eff *Effects) {
	age := c.cfg.SegmentAge
	if age <= 0 && c.cfg.MaxAge > 0 {
		age = c.cfg.MaxAge / 8
	}
	// Ignore a segment without records, or an idle log would roll forever.
	if age <= 0 || !c.segment.records || now-c.segment.first < age.Microseconds() {
		return
	}
	c.open(now, eff)
	c.checkpoint(now, eff)
}

// Replay applies one stored batch. The caller passes the batches in order, starting at a
// checkpoint. The core treats them as committed; for replicated shards see [Core.Open].
func (c *Core) Replay(b batch.Batch) error {
	if b.HasOffsets() {
		if id := b.ProducerID(); id != 0 && !c.endsLast(b) {
			c.producers.store(id, stored{
				sequence: b.ProducerSequence(), base: b.BaseOffset(), count: uint32(b.Count()),
				appendTime: b.AppendTime(), generation: b.Generation(),
			}, b.BaseOffset())
		}
		c.remember(b)
		if x, ok, err := b.Settlement(); err != nil {
			return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
		} else if ok {
			c.groups.ReplaySettlement(&x)
		}
	} else if b.IsControl() { // relocated records affect only indexes that are built separately
		if err := c.replayControl(b); err != nil {
			return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
		}
	}
	c.segment.grow(b)
	c.length, c.nextOffset = b.Sequence()+1, b.NextOffset()
	c.lastAppend = max(c.lastAppend, b.AppendTime())
	c.mark, c.durable.written, c.durable.flushed, c.ceiling = c.length, c.length, c.length, c.nextOffset
	c.cursors.commit(c.mark)
	c.lasts.commit(c.mark)
	return nil
}

// Recovered ends a replay with the log's end position. A repair may have left a gap after the last
// batch, and its offsets must not be reused.
func (c *Core) Recovered(length, nextOffset uint64, needsCheckpoint bool) {
	c.length, c.nextOffset, c.needsCheckpoint = length, nextOffset, needsCheckpoint
	c.mark, c.durable.written, c.durable.flushed, c.ceiling = length, length, length, nextOffset
	c.lasts.allSilent()
	c.groups.Bounds(c.start.Offset, c.ceiling)
}

func (c *Core) replayControl(b batch.Batch) error {
	entries, err := b.Entries()
	if err != nil {
		return err
	}
	if b.IsCheckpointStart() { // it replaces whatever was read before it
		c.producers = newProducers(c.cfg.MaxProducers)
		c.cursors, c.lasts = newCursors(c.cfg.MaxCursors), newLasts(c.cfg.MaxLasts)
		c.dedups = newDedups(c.cfg.DedupWindow, c.cfg.MaxDedupIDs)
		c.gens = nil
		c.groups = c.newGroups()
	}
	for _, e := range entries {
		switch e := e.(type) {
		case batch.CheckpointPart:
		case batch.Opening:
			c.gens.add(generation{e.Generation, b.Sequence(), b.BaseOffset()})
		case batch.LogStart:
			c.start = LogStart{e.Sequence, e.Offset}
		case batch.Generations:
			c.gens = nil
			for _, g := range e.Table {
				c.gens.add(generation{g.Generation, g.Sequence, g.Offset})
			}
		case batch.Producer:
			c.producers.load(e)
		case batch.Cursor:
			c.replayCursor(b.Sequence(), e)
		case batch.Last:
			if err := c.replayLast(b.Sequence(), e); err != nil {
				return err
			}
		case batch.Dedup:
			c.dedups.load(e)
		case batch.Group, batch.Settled, batch.Attempt, batch.Dead, batch.Command:
			c.replayGroups(e, b.IsCheckpoint())
		default:
			return fmt.Errorf("control entry %T: %w", e, batch.ErrUnknownEntry)
		}
	}
	return nil
}
