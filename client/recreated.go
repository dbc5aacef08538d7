// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"iter"
	"slices"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// byName runs an operation on the log that the publisher's name refers to. If the cached log turns
// out to have been deleted and recreated, it runs the operation once more on the new log.
func byName[T any](ctx context.Context, p *Publisher, op func() (T, error)) (T, error) {
	cached := p.route.Load()
	v, err := op()
	if err != nil && p.recreated(ctx, cached, err) {
		v, err = op()
	}
	return v, inLog(err, p.name)
}

// writeByName is byName for a write. One that expects a version is not repeated, because that
// version belongs to the deleted log.
func writeByName(ctx context.Context, p *Publisher, o *recordOptions, write func() (Ack, error)) (Ack, error) {
	if o.version != 0 {
		ack, err := write()
		return ack, inLog(err, p.name)
	}
	return byName(ctx, p, write)
}

// iterateByName is byName for an iterator. It starts over only if the first element is an error.
func iterateByName[T any](ctx context.Context, p *Publisher, seq iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		cached := p.route.Load()
		for v, err := range seq {
			if err != nil && p.recreated(ctx, cached, err) {
				seq(yield)
				return
			}
			cached = nil
			if !yield(v, inLog(err, p.name)) {
				return
			}
		}
	}
}

// recreated reports whether err means that the cached log is gone, and the name now has another.
func (p *Publisher) recreated(ctx context.Context, cached *route, err error) bool {
	if cached == nil || p.route.Load() == cached {
		return false
	}
	if !logGone(code.From(err)) {
		return false
	}
	now, err := p.resolve(ctx)
	return err == nil && now.info.Log != cached.info.Log
}

// reuse restores the last route if it was dropped needlessly, for example because a group was not
// found. New lanes would let later records overtake those still in the old ones.
func (p *Publisher) reuse(info *wire.LogInfo) *route {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed || len(p.routes) == 0 {
		return nil
	}
	r := p.routes[len(p.routes)-1]
	if r.info.Log != info.Log || slices.ContainsFunc(r.lanes, (*lane).hasEnded) {
		return nil
	}
	p.route.Store(r)
	return r
}

func (l *lane) hasEnded() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ended
}

// redirect moves the records that a deleted log refused to the log that now has its name. Until they
// are queued there, new records wait, which preserves their order.
type redirect struct {
	begin  sync.Once
	queued chan struct{} // closed when the records are queued on the new log, or cannot be

	mu      sync.Mutex
	flights []*flight // the refused batches, in order within each shard
	sealed  bool      // no more flights are accepted
}

// logGone reports whether err means that a log is gone and that nothing was stored.
func logGone(err *Error) bool {
	return err != nil && err.Class == Fatal && (err.Code == code.NotFound || err.Code == code.Deleted)
}

// pending returns the flights that are being redirected.
func (x *redirect) pending() []*flight {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Clone(x.flights)
}

// offer takes over a failed flight, and reports whether it did.
func (x *redirect) offer(f *flight) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.sealed || f.bound || len(f.derives) > 0 || (len(f.out) > 0 && !f.independent()) {
		return false
	}
	x.flights = append(x.flights, f)
	return true
}

func (p *Publisher) startRedirect(old *route) {
	old.redirect.begin.Do(func() { p.wg.Go(func() { p.runRedirect(old) }) })
}

// awaitRedirect waits until the records pending for an earlier log of this name are queued on log.
func (p *Publisher) awaitRedirect(ctx context.Context, log batch.LogID) *Error {
	if len(p.flights()) == 0 {
		return nil
	}
	p.mu.Lock()
	n := len(p.routes) // zero if the records have finished meanwhile
	if p.closed || n == 0 || p.routes[n-1].info.Log == log {
		p.mu.Unlock()
		return nil
	}
	old := p.routes[n-1]
	p.startRedirect(old)
	p.mu.Unlock()
	select {
	case <-old.redirect.queued:
		return nil
	case <-ctx.Done():
		return p.explain(ended(ctx, Refused, "publish to %s: waiting for the records sent to the deleted log", p.name))
	}
}

func (p *Publisher) runRedirect(old *route) {
	x, next := &old.redirect, p.successor(old)
	x.mu.Lock()
	x.sealed = true
	x.mu.Unlock()
	flights := x.pending()
	if next != nil {
		for _, f := range flights {
			f.requeue(old, next)
		}
		p.install(next)
	}
	close(x.queued)
	for _, f := range flights {
		for _, moved := range f.moved {
			<-moved.Done()
		}
		p.complete(old, f)
	}
	x.mu.Lock()
	x.flights = nil
	x.mu.Unlock()
}

// successor returns a route to the log that replaced old's, once old's lanes have ended. It returns
// nil if there is no such log.
func (p *Publisher) successor(old *route) *route {
	ctx, cancel := context.WithTimeout(p.ctx, min(p.cfg.deliveryTimeout, DefaultRequestTimeout))
	defer cancel()
	info, err := p.c.lookup(ctx, p.name)
	if err != nil || info.Log == old.info.Log {
		return nil
	}
	for _, l := range old.lanes {
		l.end(code.New(code.Deleted, "publish to %s: the log was deleted", p.name))
	}
	old.running.Wait()
	return p.newRoute(info)
}

// requeue adds the flight's records to the new log's lanes. The flight keeps its error if they would
// get the wrong default TTL or shard there. In an independent batch, a record stays if it has an outcome
// of its own, or expects a version of the deleted log.
func (f *flight) requeue(old, next *route) {
	rehashed := len(next.lanes) > 1 && old.info.Partitioner != next.info.Partitioner
	resharded := rehashed || len(old.lanes) != len(next.lanes)
	if (f.shardKeyed && resharded) || old.ttl.Load().micros != next.info.DefaultTTL {
		return
	}
	recs, err := f.records(old.builders)
	if err != nil {
		return
	}
	f.err = nil
	f.moved = make([]Future, f.count)
	for index := range uint32(f.count) {
		i, removed := f.place(index)
		if f.independent() {
			if removed != nil || f.expectsVersion(i) || !logGone(f.outcomes[index].Err) {
				continue
			}
			f.outcomes[index].Err = nil
		}
		l := next.laneOf(&recs[i])
		if !resharded {
			l = next.lanes[f.lane.Load().shard]
		}
		moved, err := l.add(&recs[i], 0) // f stays charged
		if err != nil {
			moved = Future{err: code.From(err)}
		}
		f.moved[index] = moved
	}
}

// records decodes the flight's records.
func (f *flight) records(pool *builders) (recs []Record, _ error) {
	if err := f.encode(&f.item, pool, batch.None); err != nil {
		return nil, err
	}
	for reader := f.encoded.Records(); ; {
		var b batch.Record
		if more, err := reader.Next(&b); !more {
			return recs, err
		}
		_, conditional := f.condition(uint32(len(recs)))
		rec := Record{
			Key: b.Key, Value: b.Value, Headers: slices.Clone(b.Headers), Timestamp: time.UnixMicro(b.Timestamp),
			Delay: b.Delay, TTL: b.TTL, Priority: b.Priority,
			options: recordOptions{conditional: conditional, call: f.call}, // only IfAbsent is redirected
		}
		if len(f.began) > 0 {
			rec.options.began = f.began[len(recs)]
		}
		if f.shardKeyed { // keeps that mark for a further redirect
			rec.ShardKey = []byte{}
		}
		rec.restore()
		recs = append(recs, rec)
	}
}
