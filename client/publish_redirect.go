// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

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
	if x.sealed || f.bound || len(f.derives)+len(f.out) > 0 {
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
// get the wrong default TTL or shard there.
func (f *flight) requeue(old, next *route) {
	rehashed := len(next.lanes) > 1 && old.info.Partitioner != next.info.Partitioner
	resharded := rehashed || len(old.lanes) != len(next.lanes)
	if f.shardKeyed && resharded || old.ttl.Load().micros != next.info.DefaultTTL {
		return
	}
	recs, err := f.records(old.builders)
	if err != nil {
		return
	}
	f.err = nil
	for i := range recs {
		l := next.laneOf(&recs[i])
		if !resharded {
			l = next.lanes[f.lane.Load().shard]
		}
		moved, err := l.add(&recs[i], 0) // f stays charged
		if err != nil {
			moved = Future{err: code.From(err)}
		}
		f.moved = append(f.moved, moved)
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
		rec := Record{
			Key: b.Key, Value: b.Value, Headers: slices.Clone(b.Headers), Timestamp: time.UnixMicro(b.Timestamp),
			Delay: b.Delay, TTL: b.TTL, Priority: b.Priority,
			options: recordOptions{conditional: len(f.conditions) > 0, call: f.call}, // only IfAbsent is redirected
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
