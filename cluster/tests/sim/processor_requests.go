// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/shard"
	"margay.dev/client/simulate"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// This file sends the requests of the processor and growth workloads. Each attempt has a connection of its own,
// so attempts overtake each other freely.

// reply is the response to one attempt. Its Result has no outcome yet.
type reply struct {
	simulate.Result
	duplicate bool
	err       *code.Error
}

// request runs at the broker. It responds with a frame, or calls the attempt's end.
type request func(a *attempt)

// attempt is the client's end of a connection for one request.
type attempt struct {
	conn *conn
	done func(reply) // nil once it was called
}

// exchange makes one attempt, and calls done exactly once, in a later event. Until the faults stop, some
// responses are lost, and some requests arrive long after the client has abandoned them.
func (w *world) exchange(l *ledger, r request, done func(reply)) {
	a := &attempt{done: done}
	patience, delay := responseWait, time.Duration(0)
	if a.conn = w.dial(a, l.plan); a.conn == nil {
		w.after(w.latency(), "no route", func() { a.broken(nil) })
		return
	}
	switch {
	case w.calm:
	case w.chance(30):
		w.replication["lost responses"]++
		a.conn.down.kill()
		patience = w.between(0, 100*time.Millisecond)
	case w.chance(50):
		patience, delay = w.between(0, 100*time.Millisecond), w.between(0, time.Second)
		w.faultsEnd = max(w.faultsEnd, w.now+delay)
	default:
		w.failNextWrite(200)
	}
	w.after(delay, "request", func() { a.conn.toBroker(256, func() { r(a) }) })
	w.after(patience, "timeout", func() { a.broken(nil) })
}

func (a *attempt) String() string { return "a client with one request" }

func (a *attempt) end(r reply) {
	done := a.done
	if done == nil {
		return
	}
	a.done = nil
	if a.conn != nil {
		a.conn.down.kill()
	}
	done(r)
}

func (a *attempt) broken(*conn) { a.end(reply{err: code.New(code.Timeout, "no response")}) }

func (a *attempt) receive(c *conn, frame []byte) {
	var stored wire.Published
	var failure wire.Error
	switch h, body := split(frame); {
	case h.Type == wire.TypeError && failure.Parse(body) == nil:
		a.end(reply{err: failure.Err()})
	case wire.ParseFrame(h, &stored, body) == nil:
		a.end(reply{Offset: stored.BaseOffset, Generation: stored.Generation, duplicate: stored.Reached.Has(wire.ReachedDuplicate)})
	default:
		c.w.violate("%s cannot read a frame %s", a, h.Type)
	}
}

// publishing returns a request that completes f with a batch.
func (w *world) publishing(f wire.Publish, producer, sequence uint64, records []batch.Record) request {
	builder := batch.NewBuilder(batch.Limits{})
	for _, r := range records {
		r.Timestamp = w.wall().UnixMicro()
		_ = builder.Add(r) // the records are far below the limits
	}
	f.Batch, _ = builder.Build(producer, sequence, batch.None) // the broker refuses an empty batch
	f.TimeoutMs = uint32(responseWait.Milliseconds())
	return func(a *attempt) {
		f.Log = a.conn.log
		a.conn.publish(wire.AppendFrame(nil, 1, &f), 0)
	}
}

// committing returns a request that stores writes in one batch. It has no producer, so a retry of a stored
// batch meets a conflict.
func (w *world) committing(writes []simulate.Write) request {
	var f wire.Publish
	var records []batch.Record
	for i, x := range writes {
		records = append(records, batch.Record{Key: []byte(x.Key), Value: x.Value})
		if x.Conditional {
			f.Conditions = append(f.Conditions, wire.Condition{Record: uint32(i), Version: x.Version, Generation: x.Generation})
		}
	}
	return w.publishing(f, 0, 0, records)
}

func getting(keys []string) request {
	return func(a *attempt) {
		f := &wire.Get{Log: a.conn.log}
		for _, key := range keys {
			f.Keys = append(f.Keys, []byte(key))
		}
		a.conn.get(f, func(got *wire.Got, err error) {
			if err != nil {
				a.end(reply{err: wire.NewError(err).Err()})
				return
			}
			entries := make([]simulate.Entry, len(got.Entries))
			for i, e := range got.Entries {
				if e.Kind == wire.EntryValue {
					entries[i] = simulate.Entry{Value: e.Value, Version: e.Version(), Generation: e.Generation}
				}
			}
			a.end(reply{Entries: entries})
		})
	}
}

func probing(producer wire.KeptProducer) request {
	return func(a *attempt) {
		event := func(_ *host.Shard, to any) shard.Event { return shard.ReadKept{ID: producer.ID(), To: to} }
		a.conn.post(event, func(answer shard.Answer) { a.end(reply{Last: answer.KeptLast, err: answer.Err}) })
	}
}
