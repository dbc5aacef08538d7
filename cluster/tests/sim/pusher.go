// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/cluster/internal/history"
	historyqueue "margay.dev/cluster/internal/history/queue"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// pusher publishes to a queue through a publisher, as the client library does.
type pusher struct {
	w      *world
	plan   *logPlan
	ledger *ledger
	name   string
	pub    *publisher
}

func newPusher(w *world, l *logPlan, n int) *pusher {
	return &pusher{
		w: w, plan: l, ledger: w.ledgerOf(host.Ref{Log: l.ID}), name: fmt.Sprintf("pusher of %s %d", l.Name, n), pub: newPublisher(w, l, delegated, n),
	}
}

func (p *pusher) String() string { return p.name }
func (p *pusher) start()         { p.w.after(p.w.between(0, 30*time.Millisecond), p.name, p.push) }
func (p *pusher) done() bool     { return p.pub.done() }

func (p *pusher) push() {
	if p.w.calm {
		return
	}
	p.w.after(p.w.pace(50*time.Millisecond), p.name, p.push)
	if p.pub.line.Len() <= 8 {
		p.pushOnce()
	}
}

func (p *pusher) pushOnce() {
	n := 1
	if p.w.chance(4) {
		n += 1 + p.w.rng.IntN(4)
	}
	o, x := &outgoing{level: wire.AckDefault}, &pushBatch{p: p, from: p.w.now}
	if p.plan.calls && !p.w.chance(3) {
		x.replier = &p.plan.groups[p.w.rng.IntN(len(p.plan.groups))]
		x.call = historyqueue.Call{Group: x.replier.name, Keep: oneOf(p.w.rng, time.Second, 3*time.Second, 24*time.Hour, 24*time.Hour)}
		o.call = wire.CallSettings{KeepMs: uint32(x.call.Keep.Milliseconds()), Group: x.call.Group}
	}
	for range n {
		x.add(o)
	}
	if x.replier != nil && x.onlyReplierSelects(o.records) && p.w.chance(2) {
		o.call.Group = "" // the shard finds it
	}
	o.done = x.done
	p.pub.push(o)
}

// pushBatch is the messages of one publish.
type pushBatch struct {
	p      *pusher
	from   time.Duration
	ids    []historyqueue.PushID
	hasTTL []bool
	labels []string // descriptions for the trace

	replier *groupPlan // nil unless the messages are calls
	call    historyqueue.Call
}

// onlyReplierSelects reports whether no other group gets any of the records.
func (x *pushBatch) onlyReplierSelects(records []batch.Record) bool {
	for _, g := range x.p.plan.groups {
		if g.name != x.replier.name && slices.ContainsFunc(records, func(r batch.Record) bool { return g.selects(string(r.Key)) }) {
			return false
		}
	}
	return true
}

func (x *pushBatch) add(o *outgoing) {
	w := x.p.w
	size := 8 + w.rng.IntN(200)
	if w.chance(20) {
		size = 1500
	}
	body := fmt.Appendf(nil, "%016x", w.unique())
	r := batch.Record{Timestamp: w.wall().UnixMicro()}
	if !w.chance(4) {
		r.Key = []byte{"abcd"[w.rng.IntN(4)]}
	}
	if x.replier != nil && !x.replier.selects(string(r.Key)) && !w.chance(10) { // the rest must be refused
		r.Key = []byte("a") // every filter selects it
	}
	if w.chance(6) {
		r.Delay = w.lifetime(800 * time.Millisecond)
	}
	if w.chance(8) {
		r.TTL = r.Delay + w.lifetime(900*time.Millisecond)
	}
	if w.chance(5) {
		r.Priority = uint8(1 + w.rng.IntN(9))
	}
	x.ids = append(x.ids, x.p.ledger.queue.Push(historyqueue.Push{
		Client: x.p.name, Body: string(body), Key: string(r.Key), Delay: r.Delay, TTL: r.TTL, Priority: r.Priority, Call: x.call,
	}))
	for len(body) < size {
		body = append(body, byte('a'+w.rng.IntN(26)))
	}
	r.Value = body
	x.hasTTL = append(x.hasTTL, r.TTL > 0)
	x.labels = append(x.labels, fmt.Sprintf("%s: key %q, priority %d, %s, %s", x.p.name, r.Key, r.Priority, r.Delay, r.TTL))
	o.records = append(o.records, r)
}

func (x *pushBatch) done(f *wire.Published, err *code.Error) {
	for i, id := range x.ids {
		a := historyqueue.PushAnswer{Outcome: outcome(err)}
		switch {
		case err == nil && f == nil:
			a.Outcome = history.Unknown
		case err == nil:
			a.Message, a.AppendTime = historyqueue.Message{Offset: f.BaseOffset + uint64(i)}, f.AppendTime
			x.p.w.acked++
			x.p.w.debugf("%s has pushed %d", x.labels[i], a.Offset)
			x.p.ledger.noTTL[a.Offset] = !x.hasTTL[i]
			x.await(receipt{push: id, offset: a.Offset, generation: f.Generation, owner: x.p.pub.owner, expires: x.hasTTL[i]})
		default:
		}
		x.p.ledger.queue.Pushed(id, a)
	}
}

// await lets the queue's awaiter, if it has one, ask about a message. Most callers wait at once.
func (x *pushBatch) await(r receipt) {
	a := x.p.ledger.awaiter
	if a == nil {
		return
	}
	a.receipts = append(a.receipts, r)
	if x.replier != nil && !a.w.chance(3) {
		a.ask(r, true, nil)
	}
}

// bodyOf returns the unique prefix of a message.
func bodyOf(value []byte) string { return string(value[:min(16, len(value))]) }
