// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"

	"margay.dev/wire/batch"
)

// snapshot returns the state that a checkpoint holds in addition to the sequencer's.
func (c *Core) snapshot() []batch.Entry {
	entries := c.producers.entries()
	entries = append(append(entries, c.cursors.entries()...), c.lasts.entries()...)
	entries = append(entries, c.placements.entries()...)
	entries = append(entries, c.slots.entries()...)
	entries = append(entries, c.dedups.entries()...)
	entries = append(entries, c.externals.entries()...)
	entries = append(entries, c.kept.entries()...)
	entries = append(entries, c.schedules.entries()...)
	entries = append(entries, c.verdicts.entries()...)
	return append(entries, c.queue.groups.Entries()...)
}

// resetTables empties the state that a checkpoint replaces.
func (c *Core) resetTables() {
	e := c.env()
	c.producers, c.cursors, c.dedups = newProducers(e), newCursors(e), newDedups(e)
	c.lasts = newLasts(e, c)
	c.schedules = newSchedules(e, c, c.queue)
	c.externals = newExternals(e)
	c.kept = newKeptProducers(e)
	c.slots.reset()
	c.verdicts.reset()
	c.log.gens = nil
	c.log.tier = tiering{}
	c.log.skips = skipList{}
	c.log.adoption = 0
	c.placements = placements{}
	c.queue.groups = c.queue.newGroups()
}

// Roll starts a new segment if the newest one holds more than minBytes after its checkpoint. A leader
// calls it before a handover, so that its successor has little to replay.
func (c *Core) Roll(now, minBytes int64, eff *Effects) {
	if c.log.lost == nil && c.log.segment.bytes > minBytes && !c.log.keepsSegment() {
		c.log.open(now, eff)
		c.log.checkpoint(now, eff)
	}
}

// Replay applies one stored batch. The caller passes the batches in order, starting at a
// checkpoint. The core treats them as committed; for replicated shards see [Core.Open].
//
// A state note must preserve whatever it derives, and [Core.NeedsRecords] must know of each read beyond a batch's
// header; see note.go.
func (c *Core) Replay(b batch.Batch) error {
	c.queue.groups.At(b.Sequence(), b.AppendTime())
	c.queue.replayCalls(b)
	c.queue.replayDrops(b)
	if b.HasOffsets() {
		inOwnTable := c.kept.remember(b) || c.externals.remember(b, b.BaseOffset())
		if id := b.ProducerID(); id != 0 && !inOwnTable && !c.lasts.endedBy(b) && !c.slots.releasedBy(b) && !c.schedules.advancedBy(b) {
			c.producers.store(id, storedOf(b), b.BaseOffset())
		}
		c.dedups.remember(b)
		if x, ok, err := b.Settlement(); err != nil {
			return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
		} else if ok {
			c.queue.groups.ReplaySettlement(&x)
		}
	} else if b.IsSkip() {
		c.log.skips.add(b, c.log.start.Offset)
	} else if b.IsControl() { // relocated records affect only indexes that are built separately
		if err := c.replayControl(b); err != nil {
			return fmt.Errorf("replay batch %d: %w", b.Sequence(), err)
		}
	}
	if c.cfg.KeepUnsettled {
		c.queue.sizes.add(b)
	}
	c.log.segment.grow(b)
	c.log.restore(b.Sequence()+1, b.NextOffset())
	c.log.lastAppend = max(c.log.lastAppend, b.AppendTime())
	c.cursors.commit(c.log.mark)
	c.kept.commit(c.log.mark)
	c.lasts.commit(c.log.mark)
	c.schedules.commit(c.log.mark)
	c.slots.commit(c.log.mark)
	return nil
}

// Recovered ends a replay with the log's end position. A repair may have left a gap after the last
// batch, and its offsets must not be reused.
func (c *Core) Recovered(length, nextOffset uint64, needsCheckpoint bool) {
	c.log.restore(length, nextOffset)
	c.log.needsCheckpoint = needsCheckpoint
	c.lasts.allSilent()
	c.schedules.recovered()
	c.slots.releases.resume()
	c.queue.groups.Bounds(c.log.start.Offset, c.log.ceiling)
	c.queue.noteSkips()
	c.queue.groups.ForgetRepliesBelow(c.log.start.Sequence)
	c.queue.deleteSettledCopies()
}

func (c *Core) replayControl(b batch.Batch) error {
	entries, err := readEntries(b)
	if err != nil {
		return err
	}
	if b.IsCheckpointStart() { // it replaces whatever was read before it
		c.resetTables()
	}
	var h *batch.Horizon
	for _, e := range entries {
		switch e := e.(type) {
		case batch.CheckpointPart:
		case batch.Opening:
			c.log.addGeneration(generation{e.Generation, b.Sequence(), b.BaseOffset(), e.Lossy})
		case batch.Horizon:
			h = &e
		case batch.LogStart: // readEntries puts it last
			c.log.replayStart(LogStart(e), h)
		case batch.LocalStart:
			c.log.tier.beginAt(LogStart(e))
		case batch.Uploaded:
			c.log.tier.add(batch.TierRow(e))
		case batch.Skipped:
			c.log.skips.restore(e)
		case batch.Adopted:
			c.log.adoption = adoption(b.Sequence() + 1)
		case batch.Generations:
			c.log.gens = nil
			for _, g := range e.Table {
				c.log.addGeneration(generation{g.Generation, g.Sequence, g.Offset, g.Lossy})
			}
		case batch.Producer:
			if repairs, ok := repairsIn(e); ok {
				c.log.repairs = repairs
			} else if isFork := c.log.fork.replay(e); !isFork {
				c.producers.load(e)
			}
		case batch.ProducerFates:
			c.producers.loadFates(e)
		case batch.KafkaProducer:
			c.producers.loadEpoch(e)
		case batch.Placement:
			c.placements = placements{replayed: e}
		case batch.Cursor:
			c.cursors.replay(b.Sequence(), e)
		case batch.Last:
			if err := c.lasts.replay(b.Sequence(), e); err != nil {
				return err
			}
		case batch.Schedule:
			c.schedules.replay(b.Sequence(), e)
		case batch.Slot:
			c.slots.set(b.Sequence(), e)
		case batch.Staged:
			c.slots.staged(b, e.Batch)
		case batch.ExternalProducer:
			c.externals.load(e)
		case batch.KeptProducer:
			c.kept.load(b.Sequence(), e)
		case batch.Dedup:
			c.dedups.loadTexts(e)
		case batch.DedupHashes:
			c.dedups.load(e)
		case batch.DedupSums:
			c.dedups.loadSums(e)
		case batch.Verdict:
			c.verdicts.put(b.Sequence(), e)
		case batch.Calls:
			if b.IsCheckpoint() {
				c.queue.groups.Replay(e, true)
			} else {
				c.queue.announced = e
			}
		case batch.Dropped:
			c.queue.replayDropped(e, b.IsCheckpoint())
		case batch.Group, batch.Settled, batch.Attempt, batch.Dead, batch.Command, batch.Reply, batch.Outcomes:
			c.queue.groups.Replay(e, b.IsCheckpoint())
		default:
			return fmt.Errorf("control entry %T: %w", e, batch.ErrUnknownEntry)
		}
	}
	return nil
}

// Seal is like [Core.Roll] for a segment of any size. It does nothing while records are refused anyway, because a
// failed checkpoint would also fail the settlements that free disk space.
func (c *Core) Seal(now int64, eff *Effects) {
	if !c.log.full && c.log.readOnly == nil {
		c.Roll(now, 0, eff)
	}
}
