// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"slices"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// MaxKeptProducers is the number of live kept producers in a shard. It remembers as many freed ones.
const MaxKeptProducers = 10_000

// keptProducers is a shard's table of the producers that store processors' effects. Any process may repeat such a
// producer's batch at any later time, so:
//
//  1. A producer is never evicted. It has one last batch, and each new batch must name that as its predecessor.
//  2. Only [ForgetKept] frees a producer. A late copy of its first batch names no predecessor, and would then look
//     new. So a freed producer stays as a fence, with its last sequence. A state that is restored from before the
//     deletion can follow that sequence, or learns that it has lost commits.
//  3. A fence is removed only when [MaxKeptProducers] newer ones exist.
type keptProducers struct {
	env
	table[uint64, batch.KeptProducer]
	announced batch.KeptProducer // the latest announcement, whose batch a failed write may have lost
}

func newKeptProducers(e env) keptProducers {
	return keptProducers{env: e, table: newTable[uint64, batch.KeptProducer]()}
}

// ReadKept asks for a kept producer's last sequence. The response has it in [Answer.KeptLast] once it is committed.
type ReadKept struct {
	ID uint64
	To any
}

// ForgetKept frees the kept producers of a state cache. The response waits for the commit. If To is nil, there is
// none.
type ForgetKept struct {
	State batch.LogID
	To    any
}

func (ReadKept) shardEvent()   {}
func (ForgetKept) shardEvent() {}

// isKept reports whether the batch is that of a kept producer.
func (p *Publish) isKept() bool { return !p.Kept.IsZero() }

// usable returns why the shard cannot serve kept producers, or nil.
func (t *keptProducers) usable() *code.Error {
	if t.log.lost != nil {
		return t.log.lost
	}
	if !t.cfg.SharedIDs {
		return code.New(code.Unsupported, "processors need format version 10: run `margay format raise 10 --yes`")
	}
	return nil
}

// admit validates a kept producer's publish. Nothing in it may let the shard end the batch without storing it.
func (t *keptProducers) admit(p *Publish) *code.Error {
	switch b := p.Batch; {
	case !p.isKept():
		return nil
	case b.HasIDs(), b.HasSettlement(), len(p.Conditions) > 0, p.Call != nil, p.Independent, p.Passable, p.Probe != 0:
		return code.New(code.BadRequest, "a kept producer's batch can have only plain records and increments")
	case p.External, p.Epoch.Family != 0, p.Connection != 0, p.Attempt != 0, p.Level != AckDefault:
		return code.New(code.BadRequest, "a kept producer is neither external nor Kafka's, and chooses no attempt or ack level")
	}
	return t.usable()
}

// last returns a producer's newest sequence, which may be pending. It is 0 unless the producer is live or freed.
func (t *keptProducers) last(id uint64) uint64 {
	if v, ok := t.get(id); ok {
		return v.value.Last.Sequence
	}
	return 0
}

func (t *keptProducers) isLive(id uint64) bool {
	v, ok := t.get(id)
	return ok && v.value.Status == batch.KeptLive
}

// seenBefore handles a publish that is a retry or that the table refuses, and reports whether it did.
func (t *keptProducers) seenBefore(p *Publish, eff *Effects) bool {
	id, sequence := p.Batch.ProducerID(), p.Batch.ProducerSequence()
	v, known := t.get(id)
	if !p.isKept() && !known && (id == 0 || id != t.announced.ID) {
		return false
	}
	var err *code.Error
	switch last := t.last(id); {
	case !p.isKept(), known && v.value.State != p.Kept:
		err = code.New(code.PermissionDenied, "producer id %x belongs to a processor", id)
	case sequence == last && t.isLive(id): // a fence has no offsets to acknowledge
		p.Derives = nil // the producer needs no sums, which would cost a read of the log
		t.replies.duplicate(p, new(storedIn(v.value.Last)), eff)
		return true
	case p.Previous != last, known && sequence <= v.value.Last.Sequence:
		err = code.New(code.OutOfOrder, "batch %d of a processor claims to follow %d, but the last stored one is %d", sequence, p.Previous, last).
			With(code.DetailLastSequence, last)
	case !t.isLive(id) && t.len() >= t.cfg.MaxKept && len(t.withStatus(batch.KeptLive)) >= t.cfg.MaxKept:
		err = code.New(code.ProducersFull, "the shard has reached its limit of %d producers of processors: "+
			"remove a processor that writes to it with `margay processor delete`", t.cfg.MaxKept).With(code.DetailLimit, uint64(t.cfg.MaxKept))
	default:
		return false
	}
	// The caller takes a higher last sequence as proof that its batch is stored, so a rollback must not undo that.
	t.replies.respondAfterPending(Answer{To: p.To, Err: err}, eff)
	return true
}

// announce logs that a producer is a kept one, unless it is live. The caller appends its batch next.
func (t *keptProducers) announce(now int64, p *Publish, eff *Effects) {
	if id := p.Batch.ProducerID(); p.isKept() && !t.isLive(id) {
		t.announced = batch.KeptProducer{ID: id, State: p.Kept, Status: batch.KeptAnnounced, Last: batch.Stored{Sequence: p.Batch.ProducerSequence()}}
		t.log.control(now, eff, t.announced)
	}
}

// remember stores an appended batch, if it is a kept producer's, and reports whether it is. It compares the
// sequence too, because a client chooses the id of its last will.
func (t *keptProducers) remember(b batch.Batch) bool {
	id, sequence := b.ProducerID(), b.ProducerSequence()
	v, known := t.get(id)
	e := v.value
	switch {
	case id == 0, known && sequence <= e.Last.Sequence:
		return false
	case known && e.Status == batch.KeptLive:
	case id == t.announced.ID && sequence == t.announced.Last.Sequence:
		e = t.announced
	default:
		return false
	}
	e.Status, e.Last = batch.KeptLive, new(storedOf(b)).row()
	t.put(b.Sequence(), id, e)
	return true
}

// withStatus returns the newest entries that have a status, sorted by id.
func (t *keptProducers) withStatus(status batch.KeptStatus) (found []batch.KeptProducer) {
	for _, id := range t.keys() {
		if v, ok := t.get(id); ok && v.value.Status == status {
			found = append(found, v.value)
		}
	}
	return found
}

// KeptStates returns the state caches that have live kept producers in the shard.
func (c *Core) KeptStates() (states []batch.LogID) {
	for _, e := range c.kept.withStatus(batch.KeptLive) {
		if !slices.Contains(states, e.State) {
			states = append(states, e.State)
		}
	}
	return states
}

func (t *keptProducers) read(ev ReadKept, eff *Effects) {
	if err := t.usable(); err != nil {
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
		return
	}
	t.replies.respondAfterPending(Answer{To: ev.To, KeptLast: t.last(ev.ID)}, eff)
}

// forget is steps 2 and 3.
func (t *keptProducers) forget(now int64, ev ForgetKept, eff *Effects) {
	var changes []batch.Entry
	for _, e := range t.withStatus(batch.KeptLive) {
		if e.State == ev.State {
			e.Status, e.Last = batch.KeptFreed, batch.Stored{Sequence: e.Last.Sequence, AppendTime: t.log.at(now)}
			changes = append(changes, e)
		}
	}
	err := cmp.Or(t.usable(), t.log.readOnly)
	if err == nil && len(changes) > 0 {
		fences := t.withStatus(batch.KeptFreed)
		slices.SortStableFunc(fences, func(a, b batch.KeptProducer) int { return cmp.Compare(a.Last.AppendTime, b.Last.AppendTime) })
		for _, e := range fences[:max(min(len(changes), t.cfg.MaxKept)+len(fences)-t.cfg.MaxKept, 0)] {
			changes = append(changes, batch.KeptProducer{ID: e.ID, State: e.State, Status: batch.KeptRemoved})
		}
		sequence, _ := t.log.beginControl(now, entrySize*int64(len(changes)), eff)
		t.log.control(now, eff, changes...)
		for _, e := range changes {
			t.load(sequence, e.(batch.KeptProducer))
		}
	}
	switch {
	case ev.To == nil:
	case err != nil:
		eff.Answers = append(eff.Answers, Answer{To: ev.To, Err: err})
	default:
		t.replies.respondAfterPending(Answer{To: ev.To}, eff)
	}
}

// entries returns the table as checkpoint entries.
func (t *keptProducers) entries() (out []batch.Entry) {
	for _, id := range t.keys() {
		if v, ok := t.get(id); ok {
			out = append(out, v.value)
		}
	}
	return out
}

// load applies an entry of the batch at sequence.
func (t *keptProducers) load(sequence uint64, e batch.KeptProducer) {
	switch e.Status {
	case batch.KeptAnnounced:
		t.announced = e
	case batch.KeptRemoved:
		if _, ok := t.get(e.ID); ok { // a repair may have removed its entry
			t.remove(sequence, e.ID, e)
		}
	default:
		t.put(sequence, e.ID, e)
	}
}
