// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (c *Core) publish(now int64, p *Publish, eff *Effects) {
	if err := c.admit(p); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	id, seq := p.Batch.ProducerID(), p.Batch.ProducerSequence()
	if id != 0 {
		if c.producers.len() >= c.producers.max && c.producers.byID[id] == nil {
			c.forgetClosed(now, len(c.producers.closed), eff)
		}
		was, err := c.producers.check(id, seq, p.Previous, c.at(now))
		if err != nil {
			// The error names the producer's last sequence, which must commit before the publisher
			// continues from it.
			c.refuseAfter(p, c.producers.end(id), err, eff)
			return
		}
		if was != nil {
			c.duplicate(p, was, eff)
			return
		}
	}
	if c.seenBefore(now, p, eff) {
		return
	}
	if c.full && !c.onlyDeletes(p) { // checked last, so that retries succeed on a full disk
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: code.New(code.StorageFull, "storage is full: free space to resume publishing")})
		return
	}
	if !c.conditionsHold(now, p, eff) {
		return
	}
	settled, err := c.settlementHolds(p)
	if err != nil {
		c.answerGroups(Answer{To: p.To, Err: err}, eff)
		return
	}
	sums, counters, ok := c.derive(now, p, eff)
	if !ok {
		return
	}
	if err := c.admitKeys(p.Batch); err != nil {
		dependsOn := c.ceiling
		if err.Class == code.ClassFatal && c.keys.pending.len() > 0 {
			dependsOn = c.nextOffset // the keys that fill the shard may be rolled back
		}
		c.refuseAfter(p, dependsOn, err, eff)
		return
	}
	c.sums.note(counters)
	c.appendRecords(now, p, sums, settled, eff)
}

// onlyDeletes reports whether a publish to a memory cache only deletes existing keys. A full cache
// must accept that, since it may be the only way to free space.
func (c *Core) onlyDeletes(p *Publish) bool {
	if !c.cfg.Memory || !c.cfg.KeepNewest || !c.keys.ready() {
		return false
	}
	var m batch.Meta
	for metas := p.Batch.Metas(); ; {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return err == nil
		}
		if n, known := c.keys.newest(m.Key); m.Key == nil || !m.Null || !known || n.gone {
			return false
		}
	}
}

// admit validates a publish against the log's settings.
func (c *Core) admit(p *Publish) *code.Error {
	switch {
	case c.lost != nil:
		return c.lost
	case p.Level > AckQuorum:
		return code.New(code.BadRequest, "ack level %d is unknown: use none, leader or quorum", p.Level)
	case p.Level > c.cfg.Rule:
		return code.New(code.BadRequest, "ack %s is stronger than the log's ack setting %s: request a "+
			"weaker level, or change the setting", p.Level, c.cfg.Rule)
	case p.Level != AckDefault && p.Level < c.cfg.MinAck:
		return code.New(code.BadRequest, "ack %s is weaker than the log's min-ack setting %s: request a "+
			"stronger level, or change the setting", p.Level, c.cfg.MinAck)
	case c.cfg.KeepNewest && p.Batch.Size() > batch.MaxBatch-batch.MaxOrigin:
		// Compaction could not relocate it, so its segment could not be deleted while it is live.
		return code.New(code.TooLarge, "a batch of %d bytes exceeds the size limit for a cache", p.Batch.Size()).
			With(code.DetailLimit, batch.MaxBatch-batch.MaxOrigin)
	}
	return nil
}

// appendRecords assigns the batch its offsets before it is written, so that their order does not
// depend on disk timing.
func (c *Core) appendRecords(now int64, p *Publish, sums []int64, settled *batch.Settlement, eff *Effects) {
	c.rollFor(now, int64(p.Batch.Size()), eff)
	c.open(now, eff)
	if settled != nil {
		c.groups.Settle(c.length, settled)
	}
	level := p.Level
	if level == AckDefault {
		level = c.cfg.Rule
	}
	c.append(now, entry{batch: p.Batch, to: p.To, level: level, deadline: p.Deadline, sums: sums, waiting: true}, eff)
	if p.Deadline > 0 && (c.nextDeadline == 0 || p.Deadline < c.nextDeadline) {
		c.nextDeadline = p.Deadline
	}
	if id := p.Batch.ProducerID(); id != 0 && !c.endsLast(p.Batch) {
		c.producers.store(id, stored{
			sequence: p.Batch.ProducerSequence(), base: p.Batch.BaseOffset(), count: uint32(p.Batch.Count()),
			appendTime: c.lastAppend, generation: c.cfg.Generation,
		}, c.ceiling)
	}
	c.remember(p.Batch)
	c.appended(now, p.Batch)
}

// open appends this generation's opening batch if it is missing, after a checkpoint if the log
// needs one. A single-copy shard does so lazily, so restarting an idle shard costs no write.
func (c *Core) open(now int64, eff *Effects) {
	if c.opened {
		return
	}
	if c.needsCheckpoint {
		c.checkpoint(now, eff)
	}
	c.opened = true
	o := batch.Opening{Generation: c.cfg.Generation, Leader: c.cfg.Node, Replicas: c.cfg.Replicas}
	switch {
	case !c.cfg.replicated():
		o.Replicas = []string{c.cfg.Node}
		o.Lossy = c.cfg.Memory && c.nextOffset == 0 // all records of earlier generations are lost
	case c.cfg.Forced:
		o.Lossy, o.LossySequence, o.LossyOffset = true, c.length, c.nextOffset
	}
	c.gens.add(generation{c.cfg.Generation, c.length, c.nextOffset})
	c.control(now, eff, o)
	eff.Flush = eff.Flush || !c.cfg.Memory
}

// control appends one control batch.
func (c *Core) control(now int64, eff *Effects, entries ...batch.Entry) {
	c.append(now, entry{batch: batch.BuildControl(entries...)}, eff)
}

// append assigns the next sequence, offset and append time to the entry's batch.
func (c *Core) append(now int64, e entry, eff *Effects) {
	b := e.batch
	e.before, e.needed = c.segment, c.needsCheckpoint
	c.lastAppend = c.at(now)
	b.Assign(batch.Assigned{
		Sequence: c.length, BaseOffset: c.nextOffset, Generation: c.cfg.Generation,
		AppendTime: c.lastAppend, Flushed: c.durable.flushed,
	})
	c.length++
	c.nextOffset = b.NextOffset()
	c.segment.grow(b)
	c.pending = append(c.pending, e)
	eff.Append = append(eff.Append, b)
}

func (a *segmentStats) grow(b batch.Batch) {
	size := int64(b.Size())
	switch {
	case b.IsCheckpointStart():
		*a = segmentStats{checkpoint: size}
	case b.IsCheckpoint():
		a.checkpoint += size
	default:
		if a.first == 0 {
			a.first = b.AppendTime()
		}
		a.bytes += size
		a.records = a.records || b.HasOffsets()
	}
}

// duplicate acknowledges a retry with the position of the original, once that is committed.
func (c *Core) duplicate(p *Publish, was *stored, eff *Effects) {
	ack := Ack{
		BaseOffset: was.base, Generation: was.generation, AppendTime: was.appendTime, Count: was.count,
		Committed: true, Duplicate: true,
	}
	if was.base < c.ceiling {
		// The original's sequence is not kept, so report what holds for every committed batch.
		ack.Replicas, ack.Flushed = c.durable.copies(c.mark)
		eff.Answers = append(eff.Answers, Answer{To: p.To, Ack: ack})
		return
	}
	c.retries = append(c.retries, retry{dependsOn: was.base + 1, ack: ack, to: p.To})
}

// String names the level as the API and the command line spell it.
func (l AckLevel) String() string {
	switch l {
	case AckNone:
		return "none"
	case AckLeader:
		return "leader"
	case AckQuorum:
		return "quorum"
	default:
		return "default"
	}
}
