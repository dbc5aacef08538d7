// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file makes a watch of a stream or queue agree with [Cache.Get] about strays: records that a
// ShardKey has put outside their key's home shard.

// shards returns the shards to watch.
func (w *watchConfig) shards(r *route) []uint32 {
	// A version belongs to one shard, and so does the position of a watch that started at a version.
	oneShard := w.versions || (w.position != nil && len(w.position.shards) == 1)
	if w.filter.Kind == wire.FilterExact && oneShard {
		return []uint32{r.shardOf(w.filter.Value)}
	}
	return r.shardsOf(&w.filter)
}

// checkNoStrays refuses a watch that covers only its key's home, if another shard has the key.
func (w *Watch) checkNoStrays(ctx context.Context) *Error {
	if !w.r.acceptsStrays() || len(w.shards) > 1 {
		return nil
	}
	key := w.cfg.filter.Value
	err := w.k.findStrays(ctx, w.r, []string{key})
	if isScattered(err) {
		return code.New(code.Unsupported, "watch %s: key %.200q has a record outside its own shard, and the start covers only that shard: "+
			"start with a snapshot instead", w.k.name, key)
	}
	return err
}

// nextOfSnapshot is like [lister.next], but returns only the value that a get would: a key's newest, and none if
// another shard has deleted the key since. A watch cannot use [Cache.listScattered], whose pages have no position.
func (l *lister) nextOfSnapshot(ctx context.Context) (Entry, bool, *Error) {
	for l.r.acceptsStrays() {
		first, err := l.first(ctx)
		if first == nil {
			return Entry{}, false, err
		}
		key := string(first.entries[0].Key)
		var holders []*page // the pages whose next entry has the key
		for i := range l.pages {
			if p := &l.pages[i]; len(p.entries) > 0 && string(p.entries[0].Key) == key {
				holders = append(holders, p)
			}
		}
		home := l.r.shardOf(key)
		if len(holders) == 1 && first.shard == home && l.o.filter.Kind != wire.FilterExact {
			break // as in a list, a key that is only in its home costs no request
		}
		if i := slices.IndexFunc(holders, func(p *page) bool { return !p.hasNoDeleted }); i >= 0 {
			if err := l.dropDeleted(ctx, holders[i]); err != nil {
				return Entry{}, false, err
			}
			continue
		}
		dropOlder(holders, home)
		break
	}
	return l.next(ctx)
}

// dropDeleted removes the keys that a get does not find from the rest of a page. It replaces no value, because
// the watch delivers later writes itself.
func (l *lister) dropDeleted(ctx context.Context, p *page) *Error {
	keys := make([]string, len(p.entries))
	for i := range p.entries {
		keys[i] = string(p.entries[i].Key)
	}
	found, err := l.k.getScattered(ctx, l.r, keys, 0)
	if err != nil {
		return err
	}
	p.entries = slices.DeleteFunc(p.entries, func(e wire.Entry) bool {
		_, exists := found[string(e.Key)]
		return !exists
	})
	p.hasNoDeleted = true
	return nil
}

// dropOlder skips the next entry of each page but the one with the newest. It breaks ties as [Cache.newestOf] does.
func dropOlder(holders []*page, home uint32) {
	newest := holders[0]
	for _, p := range holders {
		at, best := p.entries[0].AppendTime, newest.entries[0].AppendTime
		if at > best || (at == best && newest.shard != home) {
			newest = p
		}
	}
	for _, p := range holders {
		if p != newest {
			p.entries = p.entries[1:]
		}
	}
}
