// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file reads a log whose keys a Kafka producer has scattered, so that any shard may hold a key's
// newest record. The route remembers that after the first refusal.

// isScattered reports whether err refuses a read because the keys are scattered.
func isScattered(err *Error) bool {
	return err != nil && err.Code == code.Unsupported && err.Details.Set.Has(code.DetailShard) && err.Address == ""
}

// candidate is one shard's newest record of a key.
type candidate struct {
	entry     *wire.Entry // nil if the shard has none
	forgotten int64       // see wire.Newest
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
	if newest == nil || newest.Kind == wire.EntryDeleted {
		return nil, nil
	}
	for shard, c := range candidates {
		if c.entry == nil && c.forgotten >= newest.AppendTime {
			return nil, code.New(code.Unsupported, "read key %.200q of %s: a Kafka producer has scattered the log's keys over its shards, "+
				"and shard %d has since removed old records, which may have replaced or deleted the value of %s: write or delete the key again",
				key, k.name, shard, time.UnixMicro(newest.AppendTime).UTC().Format(time.RFC3339))
		}
	}
	return newest, nil
}

// askNewest sends a GetNewest or ListNewest, and explains in an error why the shard is needed.
func (k *Cache) askNewest(ctx context.Context, shard uint32, request wire.Frame, response *wire.Newest) *Error {
	err := k.c.caller.call(ctx, request, response)
	if err == nil {
		return nil
	}
	explained := *err
	explained.Message = fmt.Sprintf("a Kafka producer has scattered the keys of %s, so a read needs every shard: shard %d: %s", k.name, shard, err.Message)
	return &explained
}

// getScattered returns the values of the keys that exist. If atLeast is not 0, there is one key, and
// its home waits for that offset.
func (k *Cache) getScattered(ctx context.Context, r *route, keys []string, atLeast uint64) (map[string]Entry, *Error) {
	r.scattered.Store(true)
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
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
			if err := k.askNewest(ctx, ask.Shard, ask, &responses[i]); err != nil {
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
	r.scattered.Store(true)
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
				candidates[i].entry, p.entries = &p.entries[0], p.entries[1:]
			}
		}
		e, ok, err := k.valueOf(r, key, candidates)
		if err != nil || ok && !yield(e) {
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
	if err := l.k.askNewest(ctx, p.shard, (*wire.ListNewest)(request), &newest); err != nil {
		return err
	}
	response.More, response.Next, response.Entries = newest.More, newest.Next, newest.Entries
	p.forgotten = newest.Forgotten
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
