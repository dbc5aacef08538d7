// SPDX-License-Identifier: Apache-2.0

package client

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// ErrNoCache matches the error of [Cache.Get], [Cache.GetMany], [Cache.Touch], [Cache.Persist] and
// [Cache.Delete] if the cache does not exist. That error has the code [ErrBadRequest], so that [ErrNotFound]
// from these calls always means a missing key.
var ErrNoCache = errors.New("no such cache")

// errNoKey marks the [ErrNotFound] of a get that has reached its cache.
var errNoKey = errors.New("no key")

// blameMissingCache replaces an [ErrNotFound] that is not about a key with [ErrNoCache]. Apply it after
// [byName], which needs the original code to follow a recreated cache.
func (k *Cache) blameMissingCache(err error) error {
	e := AsError(err)
	switch {
	case e == nil || e.Code != code.NotFound:
		return err
	case errors.Is(e, errNoKey), e.Details.Set.Has(code.DetailIndex): // a broker's refusal of one record has its index
		return err
	}
	return code.New(code.BadRequest, "%w: check the name %s and the tenant, or create the cache", ErrNoCache, k.name).WithClass(e.Class)
}

// Get returns the value of a key, or [ErrNotFound]. If the cache does not exist, the error is [ErrNoCache].
// If the shard is unavailable, Get retries until ctx ends, or for [DefaultRequestTimeout] if ctx has no deadline.
//
// If shards were added to a stream, or a Kafka producer has placed its keys by another hash, Get,
// [Cache.GetMany], [Cache.List] and [Cache.Count] need every shard, and the latest append time wins.
// They fail with [ErrUnsupported] for a value that is older than records which another shard has
// removed. Conditions, counters, touches and watches of such a log fail with that error too.
//
// In any other stream or queue, Get and GetMany also need every shard, because a [Record.ShardKey] may
// have stored the key in any. If it has, the same rules apply to that read.
func (k *Cache) Get(ctx context.Context, key string, opts ...GetOption) (Entry, error) {
	e, err := byName(ctx, k.pub, func() (Entry, error) { return k.getWithRetry(ctx, key, opts) })
	return e, k.blameMissingCache(err)
}

func (k *Cache) getWithRetry(ctx context.Context, key string, opts []GetOption) (Entry, error) {
	var o getOptions
	if len(opts) > 0 {
		o = applyGetOptions(opts)
	}
	if err := checkKey(k.name, key); err != nil {
		return Entry{}, err
	}
	e, err := k.get(ctx, key, &o)
	if err == nil || !retryable(err) {
		return e, orNil(err)
	}
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	retry := k.c.backoff()
	var change leaderChange
	for wait.Sleep(ctx, change.pause(k.c, err, max(retry.Next(), err.RetryAfter))) {
		e, next := k.get(ctx, key, &o)
		if next != nil && ctx.Err() != nil {
			break
		}
		if err = next; err == nil || !retryable(err) {
			return e, orNil(err)
		}
	}
	err = gaveUp(ctx, err)
	if r := k.pub.route.Load(); r != nil {
		err = k.c.explain(err, link.Requests, r.info.Log, r.shardOf(key))
	}
	return Entry{}, err
}

// applyGetOptions allocates, so a get without options skips it.
func applyGetOptions(opts []GetOption) (o getOptions) {
	for _, opt := range opts {
		opt.applyGet(&o)
	}
	return o
}

// retryable reports whether a read should be retried after err.
func retryable(err *Error) bool {
	return err.Class != Fatal && err.Code != code.Timeout && err.Code != code.Cancelled && !atLimit(err)
}

func (k *Cache) get(ctx context.Context, key string, o *getOptions) (Entry, *Error) {
	r, err := k.resolve(ctx)
	if err != nil {
		return Entry{}, err
	}
	var e Entry
	var found bool
	scattered := r.asksAllShards()
	switch {
	case scattered:
	case o.atLeast > 0:
		e, found, err = k.getAlone(ctx, r, key, o)
	default:
		e, found, err = k.reads.of(k, r).getter(r.shardOf(key), o.stale).get(ctx, key)
	}
	if !scattered && err == nil && r.acceptsStrays() {
		err = k.findStrays(ctx, r, []string{key})
	}
	if scattered || isScattered(err) {
		var values map[string]Entry
		values, err = k.getScattered(ctx, r, []string{key}, o.atLeast)
		e, found = values[key]
	}
	switch {
	case err != nil:
		k.gone(r, err)
		return Entry{}, err
	case !found:
		return Entry{}, code.New(code.NotFound, "cache %s has %w %.200q", k.name, errNoKey, key)
	}
	return e, nil
}

// gone drops the route if err may mean that the log was deleted. The next operation looks the name
// up again.
func (k *Cache) gone(r *route, err *Error) {
	if err.Code == code.Deleted || err.Code == code.NotFound {
		k.pub.drop(r)
	}
}

// getAlone uses a frame of its own, so that a get that waits for a version does not delay others.
func (k *Cache) getAlone(ctx context.Context, r *route, key string, o *getOptions) (e Entry, found bool, err *Error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(DefaultRequestTimeout)
	}
	var got wire.Got
	ask := &wire.Get{
		Log: r.info.Log, Shard: r.shardOf(key), Stale: o.stale, AtLeast: o.atLeast, TimeoutMs: responseWait(time.Until(deadline)),
		Keys: [][]byte{[]byte(key)},
	}
	if err := k.c.caller.call(ctx, ask, &got); err != nil {
		return e, false, err
	}
	return e, got.Entries[0].Kind == wire.EntryValue, e.fill(key, &got.Entries[0])
}

// GetMany returns the values of the keys that exist. In a cache of one shard, it sees all of a
// [Cache.Commit] or none of it. That holds for up to 1,024 keys, with 256 KiB of keys and 3 MiB of values
// and headers. Each further part, and each further shard, is read at another moment.
func (k *Cache) GetMany(ctx context.Context, keys ...string) (map[string]Entry, error) {
	found, err := byName(ctx, k.pub, func() (map[string]Entry, error) { return k.getMany(ctx, keys) })
	return found, k.blameMissingCache(err)
}

func (k *Cache) getMany(ctx context.Context, keys []string) (map[string]Entry, error) {
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	r, err := k.resolve(ctx)
	if err != nil {
		return nil, err
	}
	for _, key := range keys {
		if err := checkKey(k.name, key); err != nil {
			return nil, err
		}
	}
	var found map[string]Entry
	scattered := r.asksAllShards()
	if !scattered {
		found, err = k.getAtHome(ctx, r, keys)
	}
	if !scattered && err == nil && r.acceptsStrays() {
		err = k.findStrays(ctx, r, keys)
	}
	if scattered || isScattered(err) {
		found, err = k.getScattered(ctx, r, keys, 0)
	}
	if err != nil {
		k.gone(r, err)
		return nil, err
	}
	return found, nil
}

// getAtHome asks each key's own shard for it.
func (k *Cache) getAtHome(ctx context.Context, r *route, keys []string) (map[string]Entry, *Error) {
	parts := r.splitKeys(keys)
	var mu sync.Mutex
	found := make(map[string]Entry, len(keys))
	first := together(len(parts), func(i int) *Error {
		return k.getFrom(ctx, r, parts[i].shard, parts[i].keys, func(key string, w *wire.Entry) *Error {
			var e Entry
			err := e.fill(key, w)
			mu.Lock()
			defer mu.Unlock()
			found[key] = e
			return err
		})
	})
	return found, first
}

// shardKeys holds the requested keys of one shard.
type shardKeys struct {
	shard uint32
	keys  []string
}

// splitKeys groups keys by shard.
func (r *route) splitKeys(keys []string) (parts []shardKeys) {
	if len(r.lanes) == 1 {
		return []shardKeys{{0, keys}}
	}
	byShard := map[uint32][]string{}
	for _, key := range keys {
		s := r.shardOf(key)
		byShard[s] = append(byShard[s], key)
	}
	for s, keys := range byShard {
		parts = append(parts, shardKeys{s, keys})
	}
	return parts
}

// frameKeys copies as many of the first keys as fit in one Get frame.
func frameKeys(keys []string) [][]byte {
	n, size := 0, 0
	for ; n < min(len(keys), wire.MaxGetKeys) && size < getBytes; n++ {
		size += len(keys[n])
	}
	out, arena := make([][]byte, n), make([]byte, size)
	for i := range out {
		end := copy(arena, keys[i])
		out[i], arena = arena[:end], arena[end:]
	}
	return out
}

// getFrom asks a shard for keys, in as many frames as it takes.
func (k *Cache) getFrom(ctx context.Context, r *route, shard uint32, keys []string, each func(key string, w *wire.Entry) *Error) *Error {
	for len(keys) > 0 {
		ask := &wire.Get{Log: r.info.Log, Shard: shard, Keys: frameKeys(keys)}
		got := wire.Got{Entries: make([]wire.Entry, 0, len(ask.Keys))}
		if err := k.c.caller.call(ctx, ask, &got); err != nil {
			return err
		}
		if err := checkGot(ask.Keys, &got); err != nil {
			return err
		}
		for i := range got.Entries {
			if w := &got.Entries[i]; w.Kind == wire.EntryValue {
				if err := each(keys[i], w); err != nil {
					return err
				}
			}
		}
		keys = keys[len(got.Entries):]
	}
	return nil
}

// checkGot verifies that a response matches the requested keys.
func checkGot(keys [][]byte, got *wire.Got) *Error {
	if len(got.Entries) > len(keys) {
		return code.New(code.Protocol, "get: requested %d keys, but the broker returned %d", len(keys), len(got.Entries))
	}
	for i := range got.Entries {
		if e := &got.Entries[i]; e.Kind == wire.EntryValue && !bytes.Equal(e.Key, keys[i]) {
			return code.New(code.Protocol, "get: requested key %.100q, but the broker returned %.100q", keys[i], e.Key)
		}
	}
	return nil
}

// readsOf makes getters for a route, once.
type readsOf struct {
	current atomic.Pointer[reads]
	mu      sync.Mutex
}

// reads has a getter for each shard, and another for stale reads.
type reads struct {
	r       *route
	getters []getter
}

func (ro *readsOf) of(k *Cache, r *route) *reads {
	if have := ro.current.Load(); have != nil && have.r == r {
		return have
	}
	ro.mu.Lock()
	defer ro.mu.Unlock()
	if have := ro.current.Load(); have != nil && have.r == r {
		return have
	}
	rs := &reads{r: r, getters: make([]getter, 2*len(r.lanes))}
	for i := range rs.getters {
		rs.getters[i] = getter{c: k.c, r: r, shard: uint32(i / 2), stale: i%2 == 1}
	}
	ro.current.Store(rs)
	return rs
}

func (rs *reads) getter(shard uint32, stale bool) *getter {
	i := 2 * shard
	if stale {
		i++
	}
	return &rs.getters[i]
}
