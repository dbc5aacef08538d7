// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// maxHeldSegment bounds a segment that cannot end during a hold. It is the largest segment size that
// a log can have.
const maxHeldSegment = 4 << 30

// hold is the state of a shard whose time no other clock confirms. That time counts on from the last
// append, so it is never later than the true time and nothing expires early by it. When the hold ends,
// it jumps forward, and whatever was stamped meanwhile would look too old (F12). Therefore:
//
//  1. A record with a delay or a TTL is refused, because its append time alone times it.
//  2. Age limits go by a segment's last batch. A log that has one starts no segment during the hold,
//     and [Core.ConfirmTime] appends a batch with the confirmed time to that segment.
//  3. ConfirmTime moves the dedup windows, grace periods, claims and backoffs that began during the
//     hold forward with the jump, and the outcomes of calls.
//
// The log does not show that it was written during a hold. The caller remembers that until the batches
// of ConfirmTime are flushed, and resumes the hold if the shard opens again before then.
type hold struct {
	active   bool
	resumed  bool   // an earlier generation appended during it
	sequence uint64 // the log's length when this core was opened
	offset   uint64 // the first that was appended during it
	// endedAt is when the hold of a memory log ended (us). Its age limit counts from then at the earliest,
	// because its segments must end on time to bound its memory.
	endedAt int64
}

// HoldTime tells the core, after the replay and before the first step, that its time is held.
func (c *Core) HoldTime() {
	c.log.hold = hold{active: true, sequence: c.log.length, offset: c.log.nextOffset}
	c.queue.groups.HoldTime(false)
}

// ResumeHold is like [Core.HoldTime] for a log that was written from an offset on during a hold that
// did not end.
func (c *Core) ResumeHold(offset uint64) {
	c.log.hold = hold{active: true, resumed: c.log.length > 0, sequence: c.log.length, offset: offset}
	c.queue.groups.HoldTime(true)
}

// ConfirmTime ends a hold. held and now are the shard's time before and after the jump (us). If the
// batches that it appends cannot be written, the caller must report [Lost], because no step repeats it.
func (c *Core) ConfirmTime(held, now int64, eff *Effects) {
	h := c.log.hold
	held, now = c.log.at(held), c.log.at(now)
	stamped := (h.resumed || c.log.length > h.sequence) && c.log.lost == nil
	c.log.hold = hold{}
	if stamped && c.cfg.Memory {
		c.log.hold.endedAt = now
	}
	if stamped {
		c.log.stampSegment(now, eff)
	}
	c.lasts.postpone(now - held)
	c.queue.step(now, eff, func() { c.queue.groups.ConfirmTime(held, stamped) })
	if !stamped {
		return
	}
	windows := c.dedups.postpone(h.offset, now-held)
	outcomes := c.queue.groups.PostponeOutcomes(now - held)
	if windows || outcomes {
		c.log.checkpoint(now, eff) // or a replay would take their times from the batches' append times
	}
}

// stampSegment appends a batch that changes no state, so that the newest segment's age counts from now.
func (seq *sequencer) stampSegment(now int64, eff *Effects) {
	if seq.opened {
		seq.control(now, eff, seq.gens.entry())
	}
	seq.open(now, eff)
	eff.Flush = eff.Flush || !seq.cfg.Memory
}

// keepsSegment reports whether the newest segment must not end yet, because its age would count from
// a held time.
func (seq *sequencer) keepsSegment() bool {
	return seq.hold.active && !seq.cfg.Memory && (seq.cfg.MaxAge > 0 || seq.cfg.Cleanup.MinLag > 0)
}

// CheckHeld returns an error if the shard's time is held, and the batch must wait until it is confirmed.
func (c *Core) CheckHeld(b batch.Batch) *code.Error { return c.log.checkHeld(b) }

func (seq *sequencer) checkHeld(b batch.Batch) *code.Error {
	var what string
	switch {
	case !seq.hold.active:
		return nil
	case isTimed(b), seq.cfg.Cleanup.Retention > 0:
		what = "a record with a delay or a TTL"
	case len(seq.cfg.Replicas) > 1 && (b.HasIDs() || seq.keepsSegment()):
		// The next leader would not know of the hold. It ends within seconds, since peers are reachable.
		what = "a record that depends on the time"
	case seq.keepsSegment() && seq.segment.bytes+int64(b.Size()) > maxHeldSegment:
		what = "more records in a log with an age limit"
	default:
		return nil
	}
	return errHeld("store " + what)
}

// checkJoin returns an error if the shard's time is held, and another leader could inherit a backoff.
func (seq *sequencer) checkJoin() *code.Error {
	if seq.hold.active && len(seq.cfg.Replicas) > 1 {
		return errHeld("admit a consumer")
	}
	return nil
}

func errHeld(action string) *code.Error {
	return code.New(code.Unavailable, "cannot %s, because no other clock confirms the broker's: "+
		"start the control plane or another broker", action).Retry(time.Second)
}

// isTimed reports whether a batch has a record with a delay or a TTL.
func isTimed(b batch.Batch) bool {
	if !b.Scheduled() { // which is also set for a priority
		return false
	}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, err := metas.Next(&m); !ok || err != nil { // the batch was validated on arrival
			return false
		}
		if m.Delay > 0 || m.TTL > 0 {
			return true
		}
	}
}

// postpone moves the windows of the IDs from an offset on, and reports whether there are any.
func (t *dedups) postpone(offset uint64, jump int64) (moved bool) {
	for i := t.rows.length - 1; i >= 0 && t.rows.at(i).Offset >= offset; i-- {
		t.rows.at(i).AppendTime += jump
		moved = true
	}
	return moved
}

// postpone moves the ends of the grace periods that have begun.
func (t *lasts) postpone(jump int64) {
	for id, due := range t.silent {
		if due != 0 {
			t.silent[id] = due + jump
		}
	}
	t.plan()
}
