// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// drawCalls lets the pushers make calls, in a third of the plans.
func (p *plan) drawCalls(rng *rand.Rand) {
	if rng.IntN(3) > 0 {
		return
	}
	for i := range p.logs {
		p.logs[i].calls = p.logs[i].pushers > 0
	}
}

// drawReply returns the reply of an ack, or "" for none. Each is unique, and some fill a segment.
func (w *world) drawReply() string {
	if w.chance(6) {
		return ""
	}
	size := w.rng.IntN(200)
	if w.chance(12) {
		size = 1000 + w.rng.IntN(4000)
	}
	return fmt.Sprintf("reply %-*x", size, w.unique())
}

// receipt is an acknowledged message of a queue with calls. Those that are no calls must have no outcome.
type receipt struct {
	push       historyqueue.PushID
	offset     uint64
	generation uint64
	owner      uint64
	expires    bool
}

// stranger is a credential that pushes nothing.
const stranger = ^uint64(0)

// awaiter asks for the outcomes of a queue's calls, with the credentials of all its pushers. It has any
// number of requests in flight.
type awaiter struct {
	caller
	ledger   *ledger
	receipts []receipt
}

func (a *awaiter) String() string { return "awaiter of " + a.plan.Name }

func (a *awaiter) start() { a.w.after(a.w.pace(40*time.Millisecond), "awaiter", a.step) }

// step asks about an earlier message again.
func (a *awaiter) step() {
	if a.w.calm {
		return
	}
	a.start()
	if len(a.receipts) == 0 {
		return
	}
	r := oneOf(a.w.rng, a.receipts...)
	if a.w.chance(2) {
		r = oneOf(a.w.rng, a.receipts[max(len(a.receipts)-8, 0):]...)
	}
	if a.w.chance(8) {
		r.owner = stranger
	}
	if a.w.chance(2) { // a caller that has restarted knows only the message's id
		r.generation = 0
	}
	a.ask(r, a.w.chance(2), nil)
}

// ask sends one request, if it can connect. Unless done is nil, it gets the response.
func (a *awaiter) ask(r receipt, waits bool, done func(historyqueue.CallState)) {
	if !a.ready(a) {
		return
	}
	w, c := a.w, a.conn
	id := a.ledger.queue.Await(historyqueue.Await{Push: r.push, Stranger: r.owner == stranger})
	c.toBroker(48, func() {
		ev := &shard.AwaitCall{Offset: r.offset, Generation: r.generation, Owner: r.owner, Wait: waits}
		c.awaitCall(ev, func(x historyqueue.AwaitAnswer) {
			x.NotAfter = w.wallAtMost(span{to: w.now})
			w.debugf("%s: call %d is %s %.24q for owner %d", a, r.offset, x.State, x.Reply, r.owner)
			a.ledger.queue.Awaited(id, x)
			if done != nil {
				done(x.State)
			}
		})
	})
}

// awaitCall handles a request for an outcome at the broker, in place of its ingress.
func (c *conn) awaitCall(ev *shard.AwaitCall, onResponse func(historyqueue.AwaitAnswer)) {
	respond := func(x historyqueue.AwaitAnswer) { c.toClientRun(32+len(x.Reply), func() { onResponse(x) }) }
	s, refused := c.route()
	if refused != nil {
		respond(historyqueue.AwaitAnswer{})
		return
	}
	to := host.Func(func(a shard.Answer) {
		// The reply is read after the shard's turn, so compaction may relocate it meanwhile.
		c.proc.after(c.w.between(0, 200*time.Microsecond), "outcome", func() { respond(c.proc.outcomeOf(s, a)) })
	})
	ev.To = to
	if s.Post(ev, to) != nil {
		respond(historyqueue.AwaitAnswer{})
		return
	}
	c.proc.wake(s)
}

var callStates = [...]historyqueue.CallState{
	batch.CallPending: historyqueue.CallPending, batch.CallReplied: historyqueue.CallReplied, batch.CallAcked: historyqueue.CallAcked,
	batch.CallRejected: historyqueue.CallRejected, batch.CallFailed: historyqueue.CallFailed, batch.CallExpired: historyqueue.CallExpired,
	batch.CallCancelled: historyqueue.CallCancelled, batch.CallLost: historyqueue.CallLost,
}

// outcomeOf converts a shard's response, and reads its reply from the log.
func (p *process) outcomeOf(s *host.Shard, a shard.Answer) historyqueue.AwaitAnswer {
	switch {
	case a.Err != nil && a.Err.Code == code.NotFound && a.Err.Details.Set.Has(code.DetailIndex):
		return historyqueue.AwaitAnswer{State: historyqueue.CallNotFound}
	case a.Err != nil:
		return historyqueue.AwaitAnswer{}
	case a.Outcome.State != batch.CallReplied:
		return historyqueue.AwaitAnswer{State: callStates[a.Outcome.State]}
	}
	r, ok := p.readReply(s, a.Outcome)
	if !ok {
		return historyqueue.AwaitAnswer{}
	}
	return historyqueue.AwaitAnswer{State: historyqueue.CallReplied, Reply: string(r.Value)}
}

// readReply reads an outcome's reply from the log, and reports whether it could.
func (p *process) readReply(s *host.Shard, o *batch.Outcome) (batch.Reply, bool) {
	var b batch.Batch
	var err error
	p.atomically(func() { b, err = s.Batch(nil, o.Sequence) })
	if err != nil || s.CheckLease() != nil { // an injected fault, or the segment has just been deleted
		return batch.Reply{}, false
	}
	entries, _ := b.Entries() // the log has verified the batch
	for _, e := range entries {
		if r, ok := e.(batch.Reply); ok && r.Offset == o.Offset {
			return r, true
		}
	}
	p.w.violate("Q17 batch %d does not hold the reply to message %d", o.Sequence, o.Offset)
	return batch.Reply{}, false
}

// auditCalls asks for the outcome of every message. It must follow the audit of the groups, after which the
// history's checker accepts no pending call whose message has ended.
func (w *world) auditCalls() bool {
	for _, l := range w.ledgers {
		if l.awaiter != nil && len(w.found) == 0 {
			l.awaiter.audit()
		}
	}
	return len(w.found) == 0
}

func (a *awaiter) audit() {
	w, left := a.w, slices.Clone(a.receipts)
	done := map[uint64]bool{}
	for end := w.now + drainTime; len(left) > 0 && len(w.found) == 0; {
		if w.now > end {
			w.violate("Q18 %s: %d calls have no outcome, the first is %d", a.plan.Name, len(left), left[0].offset)
			return
		}
		for _, r := range left {
			a.ask(r, false, func(s historyqueue.CallState) {
				// The groups' audit does not wait for messages with a TTL, but their callers must learn of the expiry.
				if s != historyqueue.CallUnknown && (s != historyqueue.CallPending || !r.expires) {
					done[r.offset] = true
				}
			})
		}
		w.runUntil(w.now + 500*time.Millisecond)
		left = slices.DeleteFunc(left, func(r receipt) bool { return done[r.offset] })
	}
}

// countOutcomes adds the outcomes that callers have read to the run's counts.
func (l *ledger) countOutcomes() {
	for state, n := range l.queue.Outcomes() {
		if state >= historyqueue.CallReplied {
			l.w.replication["outcomes "+state.String()] += n
		}
	}
}
