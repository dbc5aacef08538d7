// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"errors"
	"time"

	"margay.dev/broker/host"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Getter serves Gets one at a time and reuses its buffers, so a response is valid only until the
// next call.
type Getter struct {
	found  []keyindex.Lookup
	values reader
	got    wire.Got
}

// Get returns the values of as many of the keys, in order, as fit in one response. They reflect all of
// a batch or none of it. Get does not wait for AtLeast; see [Await].
func (g *Getter) Get(ctx context.Context, s Shard, f *wire.Get) (*wire.Got, error) {
	return g.get(ctx, s, f, false)
}

// GetCached is like [Getter.Get], but reads nothing from the log. If the value cache lacks a value, or
// if Get would fail, it returns nil.
func (g *Getter) GetCached(ctx context.Context, s Shard, f *wire.Get) *wire.Got {
	got, _ := g.get(ctx, s, f, true) // the caller's Get reports the error
	return got
}

var errNotCached = errors.New("the value cache lacks a value")

func (g *Getter) get(ctx context.Context, s Shard, f *wire.Get, onlyCached bool) (*wire.Got, error) {
	for range maxMoved {
		got, err := g.attempt(ctx, s, f, onlyCached)
		// A newer value of one key may belong to a batch that has also changed keys that were read before.
		if err != nil || !g.values.overtaken || len(f.Keys) == 1 {
			return got, err
		}
	}
	return nil, errKeepsMoving()
}

func (g *Getter) attempt(ctx context.Context, s Shard, f *wire.Get, onlyCached bool) (*wire.Got, error) {
	r, err := read(ctx, s)
	if err != nil {
		return nil, err
	}
	x := &g.values
	x.reset()
	x.offerTo, _ = s.(cachingShard)
	defer func() { x.offerTo = nil }() // an idle Getter must not keep the shard alive
	g.found = r.keys.GetAll(g.found[:0], f.Keys)
	for i, key := range f.Keys {
		switch at := &g.found[i].Entry; {
		case !g.found[i].Found, r.absent.is(at):
			x.add(key, nil)
		case x.addHot(key, at):
		case onlyCached:
			return nil, errNotCached
		default:
			x.add(key, at)
		}
	}
	complete, err := x.fill(&r, maxResponse, true, func(key []byte) error {
		return code.New(code.CorruptBatch, "the value of %.100q cannot be decompressed: its producer sent invalid data", key)
	})
	if err != nil {
		return nil, err
	}
	complete = min(complete, x.fit(maxResponse, true)) // fill does not count cached values
	g.got = wire.Got{Shard: f.Shard, Generation: r.gen, AsOf: r.asOf, Entries: x.entries[:complete]}
	return &g.got, nil
}

// Reached reports whether all records below an offset are committed, so that a Get need not wait.
func Reached(s *host.Shard, atLeast uint64) bool {
	v := s.View()
	return v.Ceiling >= atLeast && !v.LostVersion(atLeast)
}

// Await waits until everything below the Get's AtLeast is committed, as long as the Get allows and not longer than MaxWait.
// It returns [code.Cut] if a restore has lost that version.
func Await(ctx context.Context, s *host.Shard, f *wire.Get) error {
	wait := MaxWait
	if f.TimeoutMs > 0 {
		wait = min(wait, time.Duration(f.TimeoutMs)*time.Millisecond)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, wait, code.New(code.Timeout, "the shard did not reach offset %d within %v", f.AtLeast, wait))
	defer cancel()
	if err := s.Hub().Await(ctx, f.AtLeast); err != nil {
		return err
	}
	if s.View().LostVersion(f.AtLeast) {
		return code.New(code.Cut, "version %d was lost in a restore or promotion: read without it", f.AtLeast)
	}
	return nil
}

// List returns the next keys that match a filter, up to the request's limit and the size of one
// response.
func List(ctx context.Context, s Shard, f *wire.List) (*wire.Listed, error) {
	return new(Pager).List(ctx, s, f)
}

// Pager serves Lists one at a time and reuses its buffers. A response is valid until the next call.
type Pager struct {
	lister lister
	listed wire.Listed
}

// List is like the function [List].
func (p *Pager) List(ctx context.Context, s Shard, f *wire.List) (*wire.Listed, error) {
	r, err := read(ctx, s)
	if err != nil {
		return nil, err
	}
	out, l := &p.listed, &p.lister
	clear(out.Entries)
	*out = wire.Listed{Shard: f.Shard, Generation: r.gen, AsOf: r.asOf, More: true, Entries: out.Entries[:0]}
	w := walkOf(f.Filter)
	w.after, w.hasAfter = f.After, f.HasAfter
	l.r, l.walk, l.keysOnly, l.left = &r, w, f.KeysOnly, maxResponse
	defer func() { l.r = nil }() // an idle Pager must not keep the index alive
	for full := false; out.More && !full && len(out.Entries) < int(f.Limit); {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		if l.ahead != nil {
			l.ahead.seek(ctx, &r, w)
		}
		var got []wire.Entry
		got, full, out.More, err = l.next(min(pageKeys, int(f.Limit)-len(out.Entries)), len(out.Entries) == 0)
		if err != nil {
			return nil, err
		}
		out.Entries = append(out.Entries, got...)
	}
	if out.More {
		out.Next = w.after
	}
	return out, nil
}

// lister takes pages of entries out of a reading.
type lister struct {
	r        *reading
	walk     *walk
	keysOnly bool
	left     int // bytes that still fit in the response
	values   reader
	keys     []string
	ahead    *readAhead // nil if there is none
}

// next returns the next page, examining at most looked keys. If first is set, the page has at least
// one entry. full reports that the response is now full, and more that there may be further keys.
// The next call overwrites the page, and with first also the keys and values of earlier pages.
func (l *lister) next(looked int, first bool) (page []wire.Entry, full, more bool, err error) {
	x := &l.values
	if first {
		x.reset()
	} else {
		x.nextPage()
	}
	l.keys = l.keys[:0]
	behind, had := l.walk.after, l.walk.hasAfter
	more = l.walk.page(l.r, looked, func(key string, e keyindex.Entry) {
		l.keys = append(l.keys, key)
		if !l.keysOnly {
			if !l.ahead.add(x, key, &e) {
				x.add(x.keep([]byte(key)), &e)
			}
			return
		}
		x.entries = append(x.entries, wire.Entry{Kind: wire.EntryKey, Key: x.keep([]byte(key)), Offset: e.Offset, Expires: e.Until})
	})
	complete, err := x.fill(l.r, l.left, first, func([]byte) error { return nil }) // so that it does not block the other entries
	if err != nil {
		return nil, false, false, err
	}
	if l.keysOnly {
		complete = x.fit(l.left, first)
	} else if l.ahead != nil { // fill does not count values that were read ahead
		complete = min(complete, x.fit(l.left, first))
	}
	if complete < len(x.entries) {
		if complete > 0 {
			behind = l.keys[complete-1]
		}
		l.walk.after, l.walk.hasAfter, full, more = behind, had || complete > 0, true, true
	}
	l.left -= x.bytes
	page = x.entries[:0]
	for i := range x.entries[:complete] {
		if x.entries[i].Kind != wire.EntryNone { // it is gone meanwhile, or cannot be read
			page = append(page, x.entries[i])
		}
	}
	return page, full, more, nil
}

// fit returns how many of the first entries fit within limit.
func (x *reader) fit(limit int, first bool) int {
	x.bytes = 0
	for i := range x.entries {
		n := x.entries[i].Size()
		if x.bytes+n > limit && (i > 0 || !first) {
			return i
		}
		x.bytes += n
	}
	return len(x.entries)
}
