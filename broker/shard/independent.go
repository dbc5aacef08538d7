// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// An independent batch holds unrelated records, and each gets its own outcome. A record that is stored is a winner,
// and any other is a loser. The leader takes these steps:
//
//  1. It finds the duplicates of records in the log. They succeed even if the batch is then refused as a whole.
//  2. It decides the other records in order; see [decision]. Each sees the pending batches and the earlier winners.
//  3. If all win, it appends the batch as it came. If some win, it appends those and the fates of all, under the
//     same producer id and sequence. If none wins, it appends nothing, and the batch ends like a single duplicate or
//     conflict; see [producers.pass] and [verdicts.fence].
//  4. It reports losers only when everything that they depend on is committed, whatever the ack level.
//
// A retry of a stored batch is never decided again. It gets the stored fates, so no attempt can store a loser (R26).

// Loser is a record of an independent batch that is not stored.
type Loser struct {
	Record uint8 // index in the batch as it was sent
	Fate   batch.Fate
	// Value is the original's offset for a duplicate, the key's version for a conflict, and the cache's limit
	// if it has too many keys. Otherwise it is 0.
	Value      uint64
	Generation uint64 // generation of a duplicate's original
	AppendTime int64  // append time of a duplicate's original (us)
}

func duplicateOf(record int, was stored) Loser {
	return Loser{Record: uint8(record), Fate: batch.FateDuplicate, Value: was.base, Generation: was.generation, AppendTime: was.appendTime}
}

// isRefusal reports whether the record's caller gets an error.
func (x Loser) isRefusal() bool { return x.Fate != batch.FateDuplicate }

// catalogLag is the retry delay of a leader that has yet to learn of format version 10.
const catalogLag = 100 * time.Millisecond

// checkIndependent validates a publish that is independent, or that has to be.
func (c *Core) checkIndependent(p *Publish) *code.Error {
	switch {
	case !p.Independent && p.Batch.Attributes()&batch.AttrIDs == 0:
		return nil
	case !c.cfg.SharedIDs:
		return code.New(code.Unavailable, "the shard's leader does not use format version 10 yet, which independent records need").Retry(catalogLag)
	case !p.Independent:
		return code.New(code.BadRequest, "a record with a dedup id can share only an independent batch")
	case !p.Batch.MayBeIndependent():
		return code.New(code.BadRequest, "an independent batch can have at most %d records in %d bytes, and no settlement",
			batch.MaxIndependent, batch.MaxIndependentBytes)
	case len(p.Derives) > 0, p.Call != nil:
		return code.New(code.BadRequest, "an independent batch cannot have an increment, a touch or a call")
	case p.External, p.Epoch.Family != 0, p.Connection != 0:
		return code.New(code.BadRequest, "an external producer or a Kafka producer cannot send an independent batch")
	}
	return checkConditionRecords(p)
}

// publishIndependent decides an independent batch that is no retry of a stored one.
func (c *Core) publishIndependent(now int64, p *Publish, eff *Effects) {
	d := decision{core: c, publish: p, now: now, at: c.log.at(now)}
	d.findDuplicates()
	if len(d.duplicates) == p.Batch.Count() {
		c.producers.pass(p)
		c.replies.respondAfterOffsets(d.dependsOn, Answer{To: p.To, Ack: Ack{Committed: true, Duplicate: true, Losers: d.duplicates}}, eff)
		return
	}
	if p.Probe != 0 {
		d.inquire(eff)
		return
	}
	if err := c.checkWritable(now, p, eff); err != nil {
		d.refuse(d.duplicates, err, eff)
		return
	}
	if err := d.decide(eff); err != nil {
		d.refuse(d.duplicates, err, eff)
		return
	}
	losers := d.losers()
	if d.winners == 0 {
		c.producers.pass(p)
		d.refuse(losers, errNoWinner(losers), eff)
		return
	}
	if err := c.producers.checkFirst(p); err != nil { // like any batch that is out of order, it is sent again
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
		return
	}
	if err := d.prepareWinners(); err != nil {
		d.refuse(d.duplicates, err, eff)
		return
	}
	c.appendHashed(now, p, accepted{losers: losers}, d.takeWinnerHashes(), eff)
	if p.Batch.ProducerID() != 0 && slices.ContainsFunc(losers, Loser.isRefusal) {
		// Only this batch keeps a late attempt from storing those records. Like a fence, it must survive a
		// failover, whatever the log's acks are.
		c.log.durable.strict = c.log.length
	}
}

// prepareWinners makes the last checks of a batch that has winners, and removes its losers.
func (d *decision) prepareWinners() *code.Error {
	c, p := d.core, d.publish
	if d.newIDs > 0 {
		if err := c.dedups.checkSpace(d.at); err != nil {
			return err
		}
	}
	if err := c.queue.checkDelays(p.Batch); err != nil {
		return err
	}
	if d.winners == p.Batch.Count() {
		return nil
	}
	made, err := batch.NewBuilder(batch.Limits{}).Winners(p.Batch, batch.PackFates(d.fates[:p.Batch.Count()]))
	if err != nil {
		return code.New(code.BadRequest, "store the winners of an independent batch: %w", err)
	}
	p.Batch, p.Derived = made, true
	return nil
}

// errNoWinner returns the error of a batch that has only losers, of which some are no duplicates. It has the form of a
// single conflict, so that a client fences it under the same rules.
func errNoWinner(losers []Loser) *code.Error {
	first := losers[slices.IndexFunc(losers, Loser.isRefusal)]
	var version uint64
	if first.Fate == batch.FateConflict {
		version = first.Value
	}
	return code.New(code.Conflict, "no record of the batch was stored, and the response has the reason for each").
		With(code.DetailIndex, uint64(first.Record)).With(code.DetailLatest, version)
}

// refuse responds to a batch of which nothing is stored. The response lists the given losers.
func (d *decision) refuse(losers []Loser, err *code.Error, eff *Effects) {
	p, replies := d.publish, d.core.replies
	p.losers = losers
	if d.readsControl && !p.fenced { // a fenced refusal waits for all pending batches anyway
		replies.respondAfterPending(p.refused(err), eff)
		return
	}
	replies.refuseAfter(p, d.dependsOn, err, eff)
}

// inquire responds to a probe. Its client knows that the batch had no winner, and has lost the reasons.
func (d *decision) inquire(eff *Effects) {
	c, p := d.core, d.publish
	if err := d.requireVersions(eff); err != nil {
		d.refuse(d.duplicates, err, eff)
		return
	}
	d.readKeys()
	for _, want := range p.Conditions {
		if d.fates[want.Record] == batch.FateStored {
			d.lose(Loser{Record: uint8(want.Record), Fate: batch.FateConflict, Value: d.loggedVersion(want.Record)})
		}
	}
	for i := range p.Batch.Count() {
		switch {
		case d.fates[i] != batch.FateStored:
		case !d.records[i].hasID && c.cfg.KeepNewest:
			d.lose(d.tooManyKeys(i))
		case !d.records[i].hasID && c.cfg.KeepUnsettled:
			d.lose(Loser{Record: uint8(i), Fate: batch.FateUnmatched})
		default:
			d.lose(Loser{Record: uint8(i), Fate: batch.FateForgotten})
		}
	}
	c.replies.respondAfterOffsets(d.dependsOn, Answer{To: p.To, Ack: Ack{Committed: true, Losers: d.losers()}}, eff)
}

// repeatLosers responds to the retry of a batch that is stored without its losers. Only their fates are stored, so it
// looks up the originals and the versions again.
func (c *Core) repeatLosers(now int64, p *Publish, was *stored, eff *Effects) {
	if !p.Independent || int(was.count)+was.fates.Losers() != p.Batch.Count() {
		err := code.New(code.OutOfOrder, "producer sequence %d is stored with other records", was.sequence)
		eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err.WithClass(code.ClassUnknown)})
		return
	}
	end := was.base + uint64(was.count)
	d := decision{core: c, publish: p, now: now, at: c.log.at(now)}
	d.findDuplicates()
	// The winners are duplicates by now. An original after the batch is another record, which has reused an expired id.
	d.duplicates = slices.DeleteFunc(d.duplicates, func(x Loser) bool {
		return was.fates.At(int(x.Record)) != batch.FateDuplicate || x.Value >= end
	})
	d.dependsOn = end
	d.readKeys()
	for i := range p.Batch.Count() {
		x := Loser{Record: uint8(i), Fate: was.fates.At(i)}
		switch x.Fate {
		case batch.FateStored:
			continue
		case batch.FateDuplicate:
			if slices.ContainsFunc(d.duplicates, func(found Loser) bool { return found.Record == x.Record }) {
				continue
			}
			x.Fate = batch.FateForgotten
		case batch.FateConflict:
			switch err := c.keys.require(now, eff); {
			case err == nil:
				x.Value = d.loggedVersion(i)
			case err.Class == code.ClassRefused && err.Code != code.TooMany: // the index is about to be ready
				eff.Answers = append(eff.Answers, Answer{To: p.To, Err: err})
				return
			default: // the shard may never know the version again, and the winners must get their offsets (S7)
				x.Fate = batch.FateForgotten
			}
		case batch.FateTooManyKeys:
			x = d.tooManyKeys(i)
		default:
		}
		d.lose(x)
	}
	ack := was.ack()
	ack.Losers = d.losers()
	c.replies.respondAfterOffsets(d.dependsOn, Answer{To: p.To, Ack: ack}, eff)
}

// losers returns all losers so far, in the order of their records.
func (d *decision) losers() []Loser {
	all := slices.Concat(d.duplicates, d.others)
	slices.SortFunc(all, func(a, b Loser) int { return cmp.Compare(a.Record, b.Record) })
	return all
}
