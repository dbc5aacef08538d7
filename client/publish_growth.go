// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// When a log gets more shards, a publisher changes to a new route:
//
//  1. The old route's lanes take no more records. Their batches keep their shards, so that a retry is
//     still recognized.
//  2. New records wait until all of those batches have a result. A key's records are thus appended in
//     the order of the calls, although in two shards.
//  3. The publisher continues with new lanes for all shards.
//
// A named publisher never changes its route. Its sequences count per shard, so a replay must place
// each record where it went the first time.

// errOutgrown means that an operation has done nothing, and must start over with a new route. A publish also
// gets it if the route's lanes have ended for another reason.
var errOutgrown = errors.New("shards were added")

// originalShards returns the number of shards that a log was created with.
func originalShards(info *wire.LogInfo) int {
	if info.FirstShards != 0 {
		return int(info.FirstShards)
	}
	return len(info.Shards)
}

// isAdded reports whether a shard was added to the log after its creation.
func isAdded(info *wire.LogInfo, shard uint32) bool { return int(shard) >= originalShards(info) }

// watchShards calls grown with the new number of shards whenever the log gets more, until ctx ends.
func (c *Client) watchShards(ctx context.Context, info *wire.LogInfo, grown func(shards int)) {
	if info.Keep != wire.KeepNewest && info.Storage == wire.StorageDisk { // no other log can grow
		context.AfterFunc(ctx, c.router.WatchShards(info.Log, len(info.Shards), grown))
	}
}

// outgrow is step 1. It is idempotent.
func (p *Publisher) outgrow(r *route) {
	r.adding.Lock()
	defer r.adding.Unlock()
	r.outgrown.Store(true)
	if p.cfg.producer != 0 {
		return
	}
	p.drop(r)
	for _, l := range r.lanes {
		l.end(nil)
	}
}

// awaitOutgrown is step 2, if the log has more shards than the last route.
func (p *Publisher) awaitOutgrown(ctx context.Context, info *wire.LogInfo) *Error {
	routes := p.allRoutes()
	if len(routes) == 0 {
		return nil
	}
	old := routes[len(routes)-1]
	// A broker that lags may still report the old count. The new lanes must not overtake the old ones then.
	grown := len(info.Shards) > len(old.lanes) || old.outgrown.Load()
	if old.info.Log != info.Log || !grown {
		return nil
	}
	p.outgrow(old)
	for _, f := range p.flights() {
		select {
		case <-f.done:
		case <-ctx.Done():
			return p.explain(ended(ctx, Refused, "publish to %s: waiting for the records sent before shards were added", p.name))
		}
	}
	return nil
}

// checkNamedKey refuses a named publisher's record with a key if the log has grown. Its old shard
// would break the key's order, and its new one would make a replay skip or repeat records.
func (p *Publisher) checkNamedKey(r *route, rec *Record) *Error {
	if p.cfg.producer == 0 || (r.info.FirstShards == 0 && !r.outgrown.Load()) {
		return nil
	}
	if _, bound := rec.binding(); !bound {
		return nil
	}
	return code.New(code.Unsupported, "publish to %s: shards were added, so producer %q cannot publish records with a key: "+
		"use a publisher without a ProducerName, and a DedupID", p.name, p.cfg.producerName)
}

// wasHome reports whether a shard has been a key's home at any number of shards that the log may have had.
func wasHome(info *wire.LogInfo, key []byte, shard uint32) bool {
	for n := len(info.Shards); n >= originalShards(info); n-- {
		if shardAmong(info.Partitioner, key, n) == shard {
			return true
		}
	}
	return false
}

// Added shards move keys, and a shard recognizes only the repeats of what it has stored itself. A
// publisher therefore sends a probe, which stores nothing, to each shard that may have the original.

// findMoved looks for a record's dedup id in the shards that its key has left. It returns the flight
// that acknowledges the original, or nil if there is none.
func (p *Publisher) findMoved(ctx context.Context, r *route, rec *Record) (*flight, error) {
	if rec.DedupID == "" || r.info.FirstShards == 0 {
		return nil, nil //nolint:nilnil // there is no original
	}
	key, _ := rec.binding()
	home, now := shardOfKey(r.info, key), time.Now()
	var left []*lane
	for n := originalShards(r.info); n < len(r.lanes); n++ {
		l := r.lanes[shardAmong(r.info.Partitioner, key, n)]
		if until := l.probeUntil.Load(); l.shard != home && (until == nil || now.Before(*until)) && !slices.Contains(left, l) {
			left = append(left, l)
		}
	}
	probe := Record{Key: rec.Key, DedupID: rec.DedupID}
	probe.options.call.KeepMs = rec.options.call.KeepMs // only a call's acknowledgement has a ticket
	return p.probe(ctx, r, left, probe)
}

// anyStored reports whether a shard has stored its part of an external producer's write.
func (p *Publisher) anyStored(ctx context.Context, r *route, recs []Record) (bool, error) {
	var lanes []*lane
	for i := range recs {
		if l := r.laneOf(&recs[i]); !slices.Contains(lanes, l) {
			lanes = append(lanes, l)
		}
	}
	first := &recs[0]
	if err := first.check(&r.limits); err != nil {
		return false, err
	}
	found, err := p.probe(ctx, r, lanes, Record{Key: first.Key, options: recordOptions{attempt: first.options.attempt}})
	return found != nil, err
}

// probe asks the lanes' shards whether rec is a duplicate, and returns the flight of one that has it.
// The record needs its key, because a duplicate has the same id and the same key.
func (p *Publisher) probe(ctx context.Context, r *route, lanes []*lane, rec Record) (found *flight, err error) {
	rec.options.probe = true
	flights := make([]*flight, len(lanes))
	for i, l := range lanes {
		flights[i], err = l.addBatch([]Record{rec}, []int{0}, 0, nil)
		if errors.Is(err, errLaneEnded) {
			p.drop(r)
			return nil, errOutgrown
		}
		if err != nil {
			return nil, err
		}
		flights[i].heard.Store(true) // the caller reports its failure, so Flush must not
	}
	for _, f := range flights {
		ack, failure := f.wait(ctx, 0)
		if ack.Duplicate {
			return f, nil
		}
		err = errors.Join(err, failure)
	}
	if err == nil {
		return nil, nil //nolint:nilnil // no shard has it
	}
	e := *code.From(err)
	e.Message = "look for an earlier attempt in the shards from before the log grew: " + e.Message
	if e.Class == Unknown {
		e.Class = Refused // a probe stores nothing
	}
	return nil, &e
}

// probeMissed reports whether err is the response to a probe that found nothing, and notes how long the
// shard must still be asked.
func (l *lane) probeMissed(f *flight, err *Error) bool {
	if f.item.Probe == 0 || err.Code != code.NotFound || !err.Details.Set.Has(code.DetailIndex) {
		return false
	}
	until := time.Now().Add(err.RetryAfter)
	l.probeUntil.Store(&until)
	return true
}
