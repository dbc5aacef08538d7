// SPDX-License-Identifier: Apache-2.0

package shard

import "margay.dev/wire/code"

// responder holds back responses until the batches that they depend on commit.
type responder struct {
	log          *sequencer
	retries      []retry
	waiters      []waiter
	nextDeadline int64 // earliest deadline of a pending publish (us), or 0
}

// retry is a publish response that depends on a pending record: a retry's original, or the cause of
// a refusal.
type retry struct {
	dependsOn uint64 // sent once all offsets below this are committed
	response  Answer
}

// waiter is a response that is sent when a batch commits, or fails if it is rolled back.
type waiter struct {
	sequence uint64
	response Answer
}

// respondAfter responds once the batch at sequence is committed.
func (r *responder) respondAfter(sequence uint64, a Answer, eff *Effects) {
	if sequence < r.log.mark {
		r.send(a, eff)
		return
	}
	r.waiters = append(r.waiters, waiter{sequence, a})
}

// respondToWaiters sends the responses whose batches have committed.
func (r *responder) respondToWaiters(eff *Effects) {
	rest := r.waiters[:0]
	for _, w := range r.waiters {
		if w.sequence >= r.log.mark {
			rest = append(rest, w)
			continue
		}
		r.send(w.response, eff)
	}
	clear(r.waiters[len(rest):])
	r.waiters = rest
}

// cutWaiters fails the responses that wait for a batch from sequence at onwards.
func (r *responder) cutWaiters(at uint64, err *code.Error, eff *Effects) {
	rest := r.waiters[:0]
	for _, w := range r.waiters {
		if w.sequence < at {
			rest = append(rest, w)
			continue
		}
		eff.Answers = append(eff.Answers, Answer{To: w.response.To, Err: err})
	}
	clear(r.waiters[len(rest):])
	r.waiters = rest
}

// respondAfterPending responds once all currently pending batches are committed.
func (r *responder) respondAfterPending(a Answer, eff *Effects) {
	if r.log.length == 0 {
		r.send(a, eff)
		return
	}
	r.respondAfter(r.log.length-1, a, eff)
}

// refuseAfter fails a publish once all offsets below dependsOn are committed.
func (r *responder) refuseAfter(p *Publish, dependsOn uint64, err *code.Error, eff *Effects) {
	if p.fenced {
		r.refuseFenced(p, err, eff)
		return
	}
	r.respondAfterOffsets(dependsOn, p.refused(err), eff)
}

// refused returns the response that fails a publish.
func (p *Publish) refused(err *code.Error) Answer {
	if len(p.losers) == 0 {
		return Answer{To: p.To, Err: err}
	}
	return Answer{To: p.To, Ack: Ack{Committed: true, Losers: p.losers, Refusal: err}}
}

// duplicate acknowledges a retry with the position of the original, once that is committed.
func (r *responder) duplicate(p *Publish, was *stored, eff *Effects) {
	r.respondAfterOffsets(was.base+1, Answer{To: p.To, Ack: was.ack()}, eff)
}

// respondAfterOffsets responds once all offsets below dependsOn are committed.
func (r *responder) respondAfterOffsets(dependsOn uint64, a Answer, eff *Effects) {
	if dependsOn <= r.log.ceiling {
		r.send(a, eff)
		return
	}
	r.retries = append(r.retries, retry{dependsOn, a})
}

// send releases a response whose dependencies are committed.
func (r *responder) send(a Answer, eff *Effects) {
	if a.Ack.Committed && a.Ack.Replicas == 0 {
		// An original's sequence is not kept, so report what holds for every committed batch.
		a.Ack.Replicas, a.Ack.Flushed = r.log.durable.copies(r.log.mark)
	}
	eff.Answers = append(eff.Answers, a)
}

// respondEarly acknowledges the publishes that asked for less than the log's rule and have reached
// their level. Batches below committing are about to commit.
func (r *responder) respondEarly(committing uint64, eff *Effects) {
	if r.log.cfg.MinAck == AckQuorum { // such publishes are refused
		return
	}
	for i := range r.log.pending {
		e := &r.log.pending[i]
		sequence := e.batch.Sequence()
		early := e.level == AckNone || (e.level < r.log.cfg.Rule && sequence >= committing)
		if e.waiting && early && sequence < r.log.durable.reach(e.level) {
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Ack: r.ack(e, false)})
		}
	}
}

func (r *responder) ack(e *entry, committed bool) Ack {
	b := e.batch
	replicas, flushed := r.log.durable.copies(b.Sequence() + 1)
	return Ack{
		BaseOffset: b.BaseOffset(), Generation: b.Generation(), AppendTime: b.AppendTime(), Count: uint32(b.Count()),
		Replicas: replicas, Flushed: flushed, Committed: committed, Sums: e.sums, Losers: e.losers,
	}
}

func (r *responder) respondToRetries(eff *Effects) {
	rest := r.retries[:0]
	for _, x := range r.retries {
		if x.dependsOn > r.log.ceiling {
			rest = append(rest, x)
			continue
		}
		r.send(x.response, eff)
	}
	clear(r.retries[len(rest):])
	r.retries = rest
}

// expire fails publishes whose deadline has passed. Their batches stay pending.
func (r *responder) expire(now int64, eff *Effects) {
	if r.nextDeadline == 0 || now < r.nextDeadline {
		return
	}
	r.nextDeadline = 0
	for i := range r.log.pending {
		e := &r.log.pending[i]
		switch {
		case !e.waiting || e.deadline == 0:
		case e.deadline <= now:
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: code.New(code.Timeout, "the record is appended and not yet durable")})
		case r.nextDeadline == 0 || e.deadline < r.nextDeadline:
			r.nextDeadline = e.deadline
		}
	}
}

// fail ends with err every request that depends on a pending batch from sequence at onwards.
func (r *responder) fail(at uint64, err *code.Error, eff *Effects) {
	failed := r.log.pending[at-r.log.mark:]
	if len(failed) == 0 {
		return
	}
	for i := range failed {
		if e := &failed[i]; e.waiting {
			e.waiting = false
			eff.Answers = append(eff.Answers, Answer{To: e.to, Err: err})
		}
	}
	rest := r.retries[:0]
	for _, x := range r.retries {
		if x.dependsOn <= failed[0].batch.BaseOffset() {
			rest = append(rest, x)
			continue
		}
		eff.Answers = append(eff.Answers, Answer{To: x.response.To, Err: err})
	}
	clear(r.retries[len(rest):])
	r.retries = rest
	r.cutWaiters(at, err, eff)
}

// watch makes expire run by deadline (us), unless that is 0.
func (r *responder) watch(deadline int64) {
	if deadline > 0 && (r.nextDeadline == 0 || deadline < r.nextDeadline) {
		r.nextDeadline = deadline
	}
}
