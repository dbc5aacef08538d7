// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// When a stream gets more shards, a publisher changes to a new route:
//
//  1. The old route's lanes take no more records. Their batches keep their shards, so that a retry is
//     still recognized.
//  2. New records wait until all of those batches have a result. A key's records are thus appended in
//     the order of the calls, although in two shards.
//  3. The publisher continues with new lanes for all shards.
//
// A named publisher never changes its route. Its sequences count per shard, so a replay must place
// each record where it went the first time.

// errOutgrown means that an operation has done nothing, and must start over with a new route.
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
	if info.Keep == wire.KeepAll && info.Storage == wire.StorageDisk { // no other log can grow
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

// checkNamedKey refuses a named publisher's record with a key if the stream has grown. Its old shard
// would break the key's order, and its new one would make a replay skip or repeat records.
func (p *Publisher) checkNamedKey(r *route, rec *Record) *Error {
	if p.cfg.producer == 0 || r.info.FirstShards == 0 && !r.outgrown.Load() {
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
