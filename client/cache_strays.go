// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// A stray is a record that a ShardKey has put outside its key's home shard. Unlike a Kafka producer, it does
// not mark the log as scattered, which would end its conditions. The home therefore knows nothing of it, and
// a read by key looks for strays itself. If it finds one, it continues as in a scattered log.

// errStray returns the result of a read that has found a stray. [isScattered] accepts it.
func errStray() *Error {
	return code.New(code.Unsupported, "a key has a record outside its home shard").With(code.DetailShard, 0)
}

// acceptsStrays reports whether publishers can store strays in the log. A cache refuses them, so its reads
// need only one shard.
func (r *route) acceptsStrays() bool { return len(r.lanes) > 1 && r.info.Keep != wire.KeepNewest }

// findStrays returns [errStray] if any of the keys has a record outside its home.
func (k *Cache) findStrays(ctx context.Context, r *route, keys []string) *Error {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	return together(len(r.lanes), func(i int) *Error {
		shard := uint32(i)
		foreign := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return r.shardOf(key) == shard })
		return k.findStraysIn(ctx, r, shard, foreign)
	})
}

// findStraysIn returns [errStray] if a shard has a record of any of the keys, even a tombstone.
func (k *Cache) findStraysIn(ctx context.Context, r *route, shard uint32, keys []string) *Error {
	for len(keys) > 0 {
		ask := &wire.GetNewest{Log: r.info.Log, Shard: shard, Keys: frameKeys(keys)}
		var got wire.Newest
		if err := k.c.caller.call(ctx, ask, &got); err != nil {
			return err
		}
		if len(got.Entries) == 0 || len(got.Entries) > len(ask.Keys) {
			return code.New(code.Protocol, "get: requested %d keys, but the broker returned %d", len(ask.Keys), len(got.Entries))
		}
		if slices.ContainsFunc(got.Entries, func(e wire.Entry) bool { return e.Kind != wire.EntryNone }) {
			return errStray()
		}
		keys = keys[len(got.Entries):]
	}
	return nil
}

// hasStray reports whether the entry that [lister.next] has just returned is a stray, or its key has one.
func (l *lister) hasStray(e *Entry) bool {
	return e.stray != nil || slices.ContainsFunc(l.pages, func(p page) bool {
		return len(p.entries) > 0 && string(p.entries[0].Key) == e.Key
	})
}
