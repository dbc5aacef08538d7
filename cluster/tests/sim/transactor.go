// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"fmt"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/cluster/internal/history"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// transactor is a transactional Kafka producer together with its coordinator, as one shard sees them. It
// repeats each request until it succeeds. The histories then require that a committed record is stored
// once, and that no other is ever read. kafka/internal/explore covers the coordinator itself.
type transactor struct {
	caller
	name     string
	producer uint64
	number   uint64 // number of the transaction
	sequence uint64 // sequence of the last staged batch

	steps    []func(h *host.Host, to any) shard.Event // what is left of the transaction
	records  []history.Attempt
	commits  bool
	attempts []history.ID // ids of the records, once the commit is decided
	request  int          // counts requests, so that a late response is ignored
	sentAt   time.Duration
}

// requestPatience is how long a transactor waits for a response before it connects again.
const requestPatience = time.Second

// hasTransactors reports whether a log gets transactions. Weaker settings may lose a part of one.
func (w *world) hasTransactors(l *logPlan) bool {
	return w.seed%3 == 2 && l.durable() && l.cachers+l.pushers == 0 && !l.visited
}

func newTransactor(w *world, l *logPlan, n int) *transactor {
	return &transactor{w: w, plan: l, name: fmt.Sprintf("transactor of %s %d", l.Name, n), producer: w.rng.Uint64() | 1}
}

func (t *transactor) String() string { return t.name }
func (t *transactor) done() bool     { return len(t.steps) == 0 }
func (t *transactor) start()         { t.w.after(t.w.pace(50*time.Millisecond), t.name, t.tick) }

func (t *transactor) tick() {
	if t.done() && t.w.calm {
		return
	}
	t.start()
	if t.done() {
		t.begin()
	}
	if t.busy && t.w.now-t.sentAt > requestPatience {
		t.conn.leave()
		t.conn, t.busy = nil, false
	}
	t.send()
}

// begin plans the next transaction.
func (t *transactor) begin() {
	t.number++
	t.commits, t.records, t.attempts = !t.w.chance(4), nil, nil
	t.steps = append(t.steps, t.change(batch.SlotOpen))
	for range 1 + t.w.rng.IntN(5) {
		t.steps = append(t.steps, t.stage())
	}
	if t.commits {
		t.steps = append(t.steps, t.change(batch.SlotCommitted))
	} else {
		t.steps = append(t.steps, t.change(batch.SlotAborted))
	}
}

func (t *transactor) change(state batch.SlotState) func(*host.Host, any) shard.Event {
	number := t.number
	return func(_ *host.Host, to any) shard.Event {
		return &shard.ChangeSlot{Producer: t.producer, Name: t.name, Number: number, State: state, To: to}
	}
}

func (t *transactor) stage() func(*host.Host, any) shard.Event {
	key, value := []byte(t.name), fmt.Appendf(nil, "%016x%*s", t.w.unique(), t.w.rng.IntN(1500), "")
	t.records = append(t.records, history.Attempt{Client: t.name, Op: "transaction", Key: string(key), Digest: history.Sum(key, value)})
	t.sequence++
	builder := batch.NewBuilder(batch.Limits{})
	_ = builder.Add(batch.Record{Key: key, Value: value, Timestamp: t.w.wall().UnixMicro()})
	b, _ := builder.Build(t.producer, t.sequence, batch.None)
	return func(h *host.Host, to any) shard.Event {
		// No batch is abandoned, so a late one is always a retry, and needs no floor.
		return &shard.Publish{Batch: b, Previous: b.ProducerSequence() - 1, Connection: h.NextConnection(), To: to}
	}
}

func (t *transactor) send() {
	if t.done() || !t.ready(t) {
		return
	}
	if len(t.steps) == 1 && t.commits && t.attempts == nil { // an earlier read is of a record that was never sent
		for _, r := range t.records {
			t.attempts = append(t.attempts, t.w.history.Begin(r))
		}
	}
	t.request++
	t.busy, t.sentAt = true, t.w.now
	c, step, request := t.conn, t.steps[0], t.request
	t.w.failNextWrite(8)
	c.toBroker(256, func() {
		event := func(_ *host.Shard, to any) shard.Event { return step(c.proc.host.Host(), to) }
		c.post(event, func(a shard.Answer) {
			if c == t.conn && request == t.request {
				t.answered(a.Err)
			}
		})
	})
}

func (t *transactor) answered(err *code.Error) {
	t.busy = false
	if err != nil {
		if err.Code == code.Conflict || err.Code == code.OutOfOrder || err.Code == code.ProducerUnknown {
			t.w.violate("S2 %s: its slot has lost what was acknowledged in transaction %d: %v", t.name, t.number, err)
		}
		return
	}
	t.steps = t.steps[1:]
	if !t.done() {
		t.send()
		return
	}
	for _, id := range t.attempts {
		t.w.history.End(id, history.Answer{Outcome: history.Acked, Somewhere: true, Shard: t.plan.shard})
	}
}
