// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// publish decides whether to append a batch: step 1 of the commit path (see [Core]).
func (c *Core) publish(now int64, p *Publish, eff *Effects) {
	p.Earliest = c.compactor.earliest()
	if p.Import != nil {
		c.importBatch(now, p, eff)
		return
	}
	if err := c.admit(p); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	if err := c.schedules.checkProducer(p.Batch.ProducerID()); err != nil {
		c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
		return
	}
	if p.Connection != 0 {
		c.slots.stage(now, p, eff)
		return
	}
	if _, taken := c.slots.get(p.Batch.ProducerID()); taken { // a replay would mistake the batch for a released one
		c.replies.respondAfterPending(Answer{To: p.To, Err: code.New(code.Conflict, "the producer is transactional, but the batch is not")}, eff)
		return
	}
	if c.kept.seenBefore(p, eff) || c.externals.seenBefore(now, p, eff) {
		return
	}
	if id := p.Batch.ProducerID(); id != 0 && !p.External && !p.isKept() {
		if c.producers.native() >= c.producers.max && c.producers.byID[id] == nil {
			c.producers.forgetClosed(now, len(c.producers.closed), eff)
		}
		was, err := c.producers.check(p, c.log.at(now))
		if err != nil && c.queue.listUnmatched(p, err) {
			c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff) // the list depends on every pending group
			return
		}
		if err != nil {
			// The error names the producer's last sequence, which must commit before the publisher
			// continues from it.
			c.replies.refuseAfter(p, c.producers.decidedBy(p), err, eff)
			return
		}
		if was != nil && was.fates != "" {
			c.repeatLosers(now, p, was, eff)
			return
		}
		if was != nil {
			c.replies.duplicate(p, was, eff)
			return
		}
	}
	if p.Independent {
		c.publishIndependent(now, p, eff)
		return
	}
	if answered, duplicate := c.dedups.seenBefore(now, p, eff); answered {
		if duplicate {
			c.producers.pass(p)
		}
		return
	}
	if p.Probe != 0 {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: c.dedups.probes.missed(c.log.at(now), p.Probe, c.cfg.DedupWindow)})
		return
	}
	if err := c.checkWritable(now, p, eff); err != nil {
		c.replies.refuseAfter(p, 0, err, eff)
		return
	}
	if err := c.checkPlacement(p); err != nil {
		c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
		return
	}
	if err := c.keys.checkConditions(now, p, eff); err != nil {
		if err.Code == code.Conflict {
			c.producers.pass(p)
		}
		return
	}
	if err := c.producers.checkFirst(p); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	settled, err := c.queue.settlementHolds(p)
	if err != nil {
		c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
		return
	}
	calls, err := c.queue.planCalls(now, p)
	if err != nil {
		c.refuseCalls(now, p, err, eff)
		return
	}
	if err := c.queue.checkUnmatched(p.Batch); err != nil {
		c.refuseCalls(now, p, err, eff)
		return
	}
	if err := c.queue.checkDelays(p.Batch); err != nil {
		c.refuseCalls(now, p, err, eff)
		return
	}
	sums, counters, ok := c.keys.derive(now, p, eff)
	if !ok {
		return
	}
	if err := c.keys.admit(now, p.Batch); err != nil {
		c.keys.listRefused(now, p, err)
		var dependsOn uint64
		if err.Class == code.ClassFatal {
			dependsOn = c.keys.fullUntil()
		}
		c.verdicts.fenceCopies(now, p, err, eff)
		c.replies.refuseAfter(p, dependsOn, err, eff)
		return
	}
	if err := c.verdicts.checkCopy(now, p); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	if err := c.queue.removeDeadlines(p, calls); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	c.keys.sums.note(counters)
	c.appendRecords(now, p, accepted{sums: sums, settled: settled, calls: calls}, eff)
}

// checkWritable fences a publish's earlier attempts, and returns an error if the shard takes no records at present.
// It must follow the checks for retries and duplicates, which succeed even then.
func (c *Core) checkWritable(now int64, p *Publish, eff *Effects) *code.Error {
	if c.log.readOnly != nil { // before the fence, which appends
		return c.log.readOnly
	}
	if err := c.cfg.checkWriter(); err != nil {
		return err
	}
	if err := cmp.Or(c.verdicts.fence(now, p, eff), p.Refusal); err != nil {
		return err
	}
	if c.log.full && !c.keys.onlyDeletes(p) {
		return code.New(code.StorageFull, "storage is full: free space to resume publishing")
	}
	if !p.Batch.HasSettlement() {
		return c.queue.checkFill(now, eff)
	}
	return nil
}

// refuseCalls responds once the groups that the refusal depends on are committed.
func (c *Core) refuseCalls(now int64, p *Publish, err *code.Error, eff *Effects) {
	c.verdicts.fenceCopies(now, p, err, eff) // a group may be created later
	if p.fenced {
		c.replies.refuseFenced(p, err, eff)
		return
	}
	c.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
}

// accepted is what the checks of a publish have found.
type accepted struct {
	sums    []int64
	settled *batch.Settlement
	calls   []batch.Call
	losers  []Loser
}

// admit validates a publish against the log's settings.
func (c *Core) admit(p *Publish) *code.Error {
	switch {
	case c.log.lost != nil:
		return c.log.lost
	case c.log.closed(): // before the producer's checks, so that all its batches in flight get the same refusal
		return c.log.checkOpen()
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
	if err := cmp.Or(c.kept.admit(p), c.checkIndependent(p), c.checkReviewed(p)); err != nil {
		return err
	}
	return c.log.checkHeld(p.Batch)
}

// appendRecords appends an accepted batch: step 2 of the commit path.
func (c *Core) appendRecords(now int64, p *Publish, x accepted, eff *Effects) {
	c.appendHashed(now, p, x, nil, eff)
}

// appendHashed is [Core.appendRecords] for a caller that has hashed the batch's dedup ids; see [dedups.rememberHashed].
// The hashes are no part of x, whose contents escape to the heap.
func (c *Core) appendHashed(now int64, p *Publish, x accepted, hashes []batch.IDHash, eff *Effects) {
	c.log.rollFor(now, int64(p.Batch.Size()), eff)
	c.log.open(now, eff)
	c.producers.announce(now, p, eff) // after the roll, because a checkpoint would not repeat it
	c.externals.announce(now, p, eff)
	c.kept.announce(now, p, eff)
	c.queue.dropUnmatched(now, p.Batch, eff)
	c.queue.announceCalls(now, p.Batch, x.calls, eff)
	if x.settled != nil || len(x.calls) > 0 {
		c.queue.groups.At(c.log.length, c.log.at(now))
		c.queue.groups.BeginCalls(x.calls)
		c.queue.groups.KeepDeadlines(p.Batch, x.calls)
	}
	if x.settled != nil {
		c.queue.groups.Settle(c.log.length, x.settled)
	}
	level := p.Level
	if level == AckDefault {
		level = c.cfg.Rule
	}
	// Never acknowledged early, because a rollback would make the losers' outcomes false, or lose a processor's effects.
	if len(x.losers) > 0 || p.isKept() {
		level = AckQuorum
	}
	e := entry{batch: p.Batch, to: p.To, level: level, deadline: p.Deadline, sums: x.sums, losers: x.losers, waiting: true}
	c.log.appendFrom(now, c.cfg.Cleanup.originOf(p), e, eff)
	c.replies.watch(p.Deadline)
	inOwnTable := c.kept.remember(p.Batch) || c.externals.remember(p.Batch, c.log.ceiling)
	if id := p.Batch.ProducerID(); id != 0 && !inOwnTable && !c.lasts.endedBy(p.Batch) && !c.slots.releasedBy(p.Batch) && !c.schedules.advancedBy(p.Batch) {
		c.producers.store(id, storedOf(p.Batch), c.log.ceiling)
	}
	c.queue.fill.appended += int64(p.Batch.Size())
	c.dedups.rememberHashed(p.Batch, hashes)
	c.keys.appended(now, p.Batch)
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
