// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// This file reads a log in which any shard may hold a key's newest record, because a Kafka producer has
// scattered its keys, shards were added, or a read has found a stray. The route remembers a refusal for a while.

// clockDifference is the most by which the clocks of two leaders differ. A broker whose clock is off
// by half of this gives up leading.
const clockDifference = time.Second

// scatteredFor is how long a route relies on a refusal. It then tries a key's home again, because an
// operator may have undone the verdict.
const scatteredFor = time.Second

// asksAllShards reports whether a read by key must ask every shard, as far as the route knows.
func (r *route) asksAllShards() bool {
	refused := r.scattered.Load()
	return r.info.FirstShards != 0 || (refused != nil && time.Since(*refused) < scatteredFor)
}

// whyScattered returns the reason that a key may have records in several shards.
func (r *route) whyScattered() string {
	if r.info.FirstShards != 0 {
		return "shards were added to the log"
	}
	return "a Kafka producer or a shard key has scattered the log's keys over its shards"
}

// onAllShards calls read with r, and again with a new route whenever read fails because the stream has
// more shards than that.
func (k *Cache) onAllShards(ctx context.Context, r *route, read func(*route) *Error) *Error {
	for retry := k.c.backoff(); ; {
		if !r.asksAllShards() {
			r.scattered.Store(new(time.Now()))
		}
		err := read(r)
		if err == nil || !errors.Is(err, errOutgrown) {
			return err
		}
		k.pub.outgrow(r)
		next, err := k.resolve(ctx)
		switch {
		case err != nil:
			return err
		case next.info.Log != r.info.Log:
			return code.New(code.Deleted, "read %s: the stream was deleted", k.name)
		case len(next.lanes) == len(r.lanes): // from a broker that is behind
			wait.Sleep(ctx, retry.Next())
		}
		r = next
	}
}

// isScattered reports whether err refuses a read because the keys are scattered.
func isScattered(err *Error) bool {
	return err != nil && err.Code == code.Unsupported && err.Details.Set.Has(code.DetailShard) && err.Address == ""
}

// candidate is one shard's newest record of a key.
type candidate struct {
	entry     *wire.Entry // nil if the shard has none
	forgotten int64       // see wire.Newest
	staged    int64       // the record's element of wire.Newest.Staged, or 0
}

// stagedAt returns an element of [wire.Newest.Staged], which may be empty.
func stagedAt(times []int64, i int) int64 {
	if len(times) == 0 {
		return 0
	}
	return times[i]
}

// newestOf returns the record that gives a key its value, or nil if the key has none. candidates has
// an element for each shard.
//
// The latest append time wins. Two leaders' clocks can differ, so writes that are closer together
// than that may be ordered either way, but every reader orders them alike.
func (k *Cache) newestOf(r *route, key string, candidates []candidate) (*wire.Entry, *Error) {
	home := int(r.shardOf(key))
	newest := candidates[home].entry
	for _, c := range candidates {
		switch {
		case c.entry == nil:
		case newest == nil, c.entry.AppendTime > newest.AppendTime:
			newest = c.entry
		case c.entry.AppendTime == newest.AppendTime && newest != candidates[home].entry:
			newest = c.entry
		}
	}
	if err := k.checkOrder(r, key, newest, candidates); err != nil {
		return nil, err
	}
	if newest == nil {
		return nil, nil
	}
	written := newest.AppendTime // the earliest time at which it may have been written
	if own := slices.IndexFunc(candidates, func(c candidate) bool { return c.entry == newest }); candidates[own].staged != 0 {
		written = candidates[own].staged
		if err := k.checkTransaction(r, key, candidates[own], candidates); err != nil {
			return nil, err
		}
	}
	if newest.Kind == wire.EntryDeleted {
		return nil, nil
	}
	for shard, c := range candidates {
		if c.entry == nil && c.forgotten >= written {
			return nil, code.New(code.Unsupported, "read key %.200q of %s: %s, "+
				"and shard %d has since removed old records, which may have replaced or deleted the value of %s: write or delete the key again",
				key, k.name, r.whyScattered(), shard, time.UnixMicro(newest.AppendTime).UTC().Format(time.RFC3339))
		}
	}
	return newest, nil
}

// checkOrder refuses a key of a grown stream if its newest record may only seem so. A publisher that
// moves a key writes to two leaders within milliseconds, and the second one's clock may be behind. A
// record in the shard that the key has moved to needs no such doubt.
func (k *Cache) checkOrder(r *route, key string, newest *wire.Entry, candidates []candidate) *Error {
	if newest == nil || r.info.FirstShards == 0 || !k.c.router.Clustered() {
		return nil
	}
	home := r.shardOf(key)
	moved := home != shardAmong(r.info.Partitioner, []byte(key), originalShards(r.info))
	if moved && newest == candidates[home].entry {
		return nil
	}
	for _, c := range candidates {
		if c.entry == nil || c.entry == newest || (c.entry.Kind == wire.EntryDeleted && newest.Kind == wire.EntryDeleted) {
			continue
		}
		if newest.AppendTime-c.entry.AppendTime < clockDifference.Microseconds() {
			return code.New(code.Unsupported, "read key %.200q of %s: shards were added to the log, and two of them stored the key "+
				"within %v, so their clocks cannot tell which record is newer: write or delete the key again", key, k.name, clockDifference)
		}
	}
	return nil
}

// checkTransaction refuses a key whose newest record is a Kafka transaction's, if another shard has stored
// the key since that was open. Each shard releases a transaction at its own pace, so the other record may
// be the later write, even of the same transaction. The key's home is no evidence either: a producer may
// use another hash, or learn of added shards at any time.
func (k *Cache) checkTransaction(r *route, key string, newest candidate, candidates []candidate) *Error {
	open := newest.staged
	if r.info.FirstShards != 0 && k.c.router.Clustered() {
		open -= clockDifference.Microseconds() // as in checkOrder
	}
	for _, c := range candidates {
		if c.entry == nil || c.entry == newest.entry || (c.entry.Kind == wire.EntryDeleted && newest.entry.Kind == wire.EntryDeleted) {
			continue
		}
		if c.entry.AppendTime >= open {
			return code.New(code.Unsupported, "read key %.200q of %s: %s, and two shards stored the key during one Kafka transaction, "+
				"so their order is unknown: write or delete the key again", key, k.name, r.whyScattered())
		}
	}
	return nil
}

// askNewest sends a GetNewest or ListNewest, and explains in an error why the shard is needed.
func (k *Cache) askNewest(ctx context.Context, r *route, shard uint32, request wire.Frame, response *wire.Newest) *Error {
	err := k.c.caller.call(ctx, request, response)
	if err == nil && int(response.Shards) > len(r.lanes) {
		return code.New(code.Unavailable, "read %s: %w", k.name, errOutgrown)
	}
	if err == nil {
		return nil
	}
	explained := *err
	explained.Message = fmt.Sprintf("read %s: %s, so a read needs every shard: shard %d: %s", k.name, r.whyScattered(), shard, err.Message)
	return &explained
}

// getScattered returns the values of the keys that exist. If atLeast is not 0, there is one key, and
// its home waits for that offset.
func (k *Cache) getScattered(ctx context.Context, r *route, keys []string, atLeast uint64) (found map[string]Entry, _ *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	err := k.onAllShards(ctx, r, func(r *route) (err *Error) {
		found, err = k.getNewest(ctx, r, keys, atLeast)
		return err
	})
	return found, err
}

// getNewest is [Cache.getScattered] for the shards of one route.
func (k *Cache) getNewest(ctx context.Context, r *route, keys []string, atLeast uint64) (map[string]Entry, *Error) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(DefaultRequestTimeout)
	}
	found := make(map[string]Entry, len(keys))
	responses := make([]wire.Newest, len(r.lanes))
	candidates := make([]candidate, len(r.lanes))
	for len(keys) > 0 {
		asked := frameKeys(keys)
		err := together(len(responses), func(i int) *Error {
			ask := &wire.GetNewest{Log: r.info.Log, Shard: uint32(i), Keys: asked}
			if atLeast > 0 && ask.Shard == r.shardOf(keys[0]) {
				ask.AtLeast, ask.TimeoutMs = atLeast, responseWait(time.Until(deadline))
			}
			if err := k.askNewest(ctx, r, ask.Shard, ask, &responses[i]); err != nil {
				return err
			}
			return checkGot(asked, &wire.Got{Entries: responses[i].Entries})
		})
		if err != nil {
			return nil, err
		}
		complete := len(asked) // a response may be short
		for i := range responses {
			complete = min(complete, len(responses[i].Entries))
		}
		if complete == 0 {
			return nil, code.New(code.Protocol, "get: the broker returned no entries")
		}
		for at, key := range keys[:complete] {
			for i := range responses {
				candidates[i] = candidate{forgotten: responses[i].Forgotten}
				if w := &responses[i].Entries[at]; w.Kind != wire.EntryNone {
					candidates[i].entry = w
					candidates[i].staged = stagedAt(responses[i].Staged, at)
				}
			}
			e, ok, err := k.valueOf(r, key, candidates)
			if err != nil {
				return nil, err
			}
			if ok {
				found[key] = e
			}
		}
		keys = keys[complete:]
	}
	return found, nil
}

// valueOf converts the result of [Cache.newestOf].
func (k *Cache) valueOf(r *route, key string, candidates []candidate) (e Entry, ok bool, err *Error) {
	newest, err := k.newestOf(r, key, candidates)
	if newest == nil {
		return e, false, err
	}
	err = e.fill(key, newest)
	return e, err == nil, err
}

// listScattered calls yield with the selected keys in order, until it returns false. It reads every
// shard, even with [WithPartialReads], because the others could yield old values.
func (k *Cache) listScattered(ctx context.Context, r *route, o *listOptions, yield func(Entry) bool) *Error {
	rest := *o
	return k.onAllShards(ctx, r, func(r *route) *Error {
		return k.listNewest(ctx, r, &rest, func(e Entry) bool {
			rest.after, rest.afterKey = true, e.Key
			return yield(e)
		})
	})
}

// listNewest is [Cache.listScattered] for the shards of one route.
func (k *Cache) listNewest(ctx context.Context, r *route, o *listOptions, yield func(Entry) bool) *Error {
	l := newLister(k, r, o, firstShards(len(r.lanes)))
	l.scattered = true
	candidates := make([]candidate, len(l.pages))
	for {
		first, err := l.first(ctx)
		if first == nil {
			return err
		}
		key := string(first.entries[0].Key)
		for i := range l.pages {
			p := &l.pages[i]
			candidates[i] = candidate{forgotten: p.forgotten}
			if len(p.entries) > 0 && string(p.entries[0].Key) == key {
				candidates[i].staged = stagedAt(p.staged, len(p.staged)-len(p.entries))
				candidates[i].entry, p.entries = &p.entries[0], p.entries[1:]
			}
		}
		e, ok, err := k.valueOf(r, key, candidates)
		if err != nil || (ok && !yield(e)) {
			return err
		}
	}
}

// ask requests a page, with tombstones if the keys are scattered.
func (l *lister) ask(ctx context.Context, p *page, request *wire.List, response *wire.Listed) *Error {
	if !l.scattered {
		return l.k.c.caller.call(ctx, request, response)
	}
	newest := wire.Newest{Entries: response.Entries}
	if err := l.k.askNewest(ctx, l.r, p.shard, (*wire.ListNewest)(request), &newest); err != nil {
		return err
	}
	response.More, response.Next, response.Entries = newest.More, newest.Next, newest.Entries
	p.forgotten = newest.Forgotten
	p.staged = newest.Staged
	return nil
}

// countScattered counts the selected keys. A key may be in several shards, so it must list them.
func (k *Cache) countScattered(ctx context.Context, r *route, o selection) (uint64, *Error) {
	var n uint64
	err := k.listScattered(ctx, r, &listOptions{selection: o, keysOnly: true}, func(Entry) bool {
		n++
		return true
	})
	if err != nil {
		return 0, err
	}
	return n, nil
}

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
