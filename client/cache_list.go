// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"iter"
	"sync"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// listPage is how many entries a list asks for at first, over all shards; each shard's page
	// has at least minPage.
	listPage = 4096
	minPage  = 64
	// Pages double, up to maxListPage entries over all shards, if they arrive within quickPages. On a
	// slower link, larger ones would keep the caller waiting.
	maxListPage = 4 * listPage
	quickPages  = DefaultRequestTimeout / 16
)

// List iterates over the selected keys and their values in byte order, across all shards. An error
// is the last element. Keys are read in pages, so the result is not a consistent snapshot: each key
// appears at most once, as it was when its page was read.
//
//	for e, err := range sessions.List(ctx, client.Prefix("user/")) {
//		if err != nil { return err }
//		fmt.Println(e.Key, e.Expires)
//	}
//
// Entries of one page share memory. Copy a value before keeping it for long.
func (k *Cache) List(ctx context.Context, opts ...ListOption) iter.Seq2[Entry, error] {
	return iterateByName(ctx, k.pub, k.list(ctx, opts))
}

func (k *Cache) list(ctx context.Context, opts []ListOption) iter.Seq2[Entry, error] {
	var o listOptions
	for _, opt := range opts {
		opt.applyList(&o)
	}
	return func(yield func(Entry, error) bool) {
		if err := o.check("list " + k.name); err != nil {
			yield(Entry{}, err)
			return
		}
		r, err := k.resolve(ctx)
		if err != nil {
			yield(Entry{}, err)
			return
		}
		rest := o
		each := func(e Entry) bool {
			rest.after, rest.afterKey = true, e.Key
			return yield(e, nil)
		}
		scattered := r.asksAllShards()
		if !scattered {
			err = k.listAtHome(ctx, r, &o, each)
		}
		if scattered || isScattered(err) { // which can happen between two pages
			err = k.listScattered(ctx, r, &rest, each)
		}
		if err != nil {
			k.gone(r, err)
			yield(Entry{}, err)
		}
	}
}

// listAtHome calls yield with the selected keys in order, until it returns false.
func (k *Cache) listAtHome(ctx context.Context, r *route, o *listOptions, yield func(Entry) bool) *Error {
	shards, err := k.c.readable(ctx, r.info.Log, r.shardsOf(&o.filter), probeKeys(o.filter, o.stale))
	if err != nil {
		return err
	}
	l := newLister(k, r, o, shards)
	for {
		e, ok, err := l.next(ctx)
		switch {
		case err != nil || !ok:
			return err
		case r.acceptsStrays() && l.hasStray(&e):
			return errStray()
		case !yield(e):
			return nil
		}
	}
}

// Count returns the number of selected keys. Each shard is counted at a slightly different time.
func (k *Cache) Count(ctx context.Context, selectors ...Selector) (uint64, error) {
	return byName(ctx, k.pub, func() (uint64, error) { return k.count(ctx, selectors) })
}

func (k *Cache) count(ctx context.Context, selectors []Selector) (uint64, error) {
	var o selection
	for _, s := range selectors {
		o.set(s.filter())
	}
	if err := o.check("count " + k.name); err != nil {
		return 0, err
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	r, err := k.resolve(ctx)
	if err != nil {
		return 0, err
	}
	var sum uint64
	scattered := r.asksAllShards()
	if !scattered {
		sum, err = k.countAtHome(ctx, r, o)
	}
	if scattered || isScattered(err) {
		sum, err = k.countScattered(ctx, r, o)
	}
	if err != nil {
		k.gone(r, err)
		return 0, err
	}
	return sum, nil
}

// countAtHome adds up the counts of the shards.
func (k *Cache) countAtHome(ctx context.Context, r *route, o selection) (uint64, *Error) {
	shards, err := k.c.readable(ctx, r.info.Log, r.shardsOf(&o.filter), probeKeys(o.filter, false))
	if err != nil {
		return 0, err
	}
	counts := make([]wire.Counted, len(shards))
	err = together(len(shards), func(i int) *Error {
		return k.c.caller.call(ctx, &wire.Count{Log: r.info.Log, Shard: shards[i], Filter: o.filter}, &counts[i])
	})
	if err != nil {
		return 0, err
	}
	var sum uint64
	for i := range counts {
		if o.filter.Kind == wire.FilterExact && counts[i].Count > 0 && shards[i] != r.shardOf(o.filter.Value) {
			return 0, errStray() // another shard may have replaced or deleted it
		}
		sum += counts[i].Count
	}
	return sum, nil
}

// shardsOf returns the shards that can hold keys matching the filter.
func (r *route) shardsOf(f *wire.Filter) []uint32 {
	if f.Kind == wire.FilterExact && !r.acceptsStrays() {
		return []uint32{r.shardOf(f.Value)}
	}
	return firstShards(len(r.lanes))
}

// together calls f(0) to f(n-1) concurrently and returns the error with the lowest index.
func together(n int, f func(i int) *Error) *Error {
	if n == 1 {
		return f(0)
	}
	errs := make([]*Error, n)
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { errs[i] = f(i) })
	}
	wg.Wait()
	return cmp.Or(errs...)
}

// lister merges the pages of several shards in the order of keys.
type lister struct {
	k      *Cache
	r      *route
	o      listOptions
	pages  []page
	ahead  []nextPage // by ordinal
	limit  uint32
	onPage func(l *lister, ordinal int, ok *wire.Listed) *Error // may refuse a page

	scattered bool // the pages hold each shard's newest records, including tombstones
}

// page is a list's position in one shard.
type page struct {
	ordinal int // the shard's position among the list's shards
	shard   uint32
	entries []wire.Entry // not yet returned
	buffer  []wire.Entry // the whole page, reused for a later one
	more    bool
	after   string
	has     bool // whether after is set

	hasNoDeleted bool // [lister.dropDeleted] has checked the entries

	forgotten int64   // see wire.Newest
	staged    []int64 // wire.Newest.Staged of the whole page
}

// nextPage is the page that follows a shard's current one.
type nextPage struct {
	page
	ready  bool // the page has been read
	failed bool // the read failed, and is repeated only when the page is needed
}

func newLister(k *Cache, r *route, o *listOptions, shards []uint32) *lister {
	l := &lister{k: k, r: r, o: *o, pages: make([]page, len(shards)), ahead: make([]nextPage, len(shards))}
	l.limit = uint32(max(listPage/len(shards), minPage))
	for i, s := range shards {
		l.pages[i] = page{ordinal: i, shard: s, more: true, has: o.after, after: o.afterKey}
	}
	return l
}

// next returns the next entry; ok is false at the end. After an error it may be called again.
func (l *lister) next(ctx context.Context) (e Entry, ok bool, err *Error) {
	first, err := l.first(ctx)
	if first == nil {
		return e, false, err
	}
	w := &first.entries[0]
	first.entries = first.entries[1:]
	err = e.fill(string(w.Key), w)
	if first.shard != shardOfKey(l.r.info, w.Key) {
		e.stray = new(first.shard)
	}
	return e, true, err
}

// first returns the page whose next entry has the lowest key, or nil at the end or after an error.
func (l *lister) first(ctx context.Context) (*page, *Error) {
	var first *page
	for i := range l.pages {
		p := &l.pages[i]
		for len(p.entries) == 0 && p.more {
			if err := l.turnPage(ctx, p); err != nil {
				return nil, err
			}
		}
		if len(p.entries) > 0 && (first == nil || string(p.entries[0].Key) < string(first.entries[0].Key)) {
			first = p
		}
	}
	return first, nil
}

// turnPage replaces p, which is used up, with the shard's next page.
func (l *lister) turnPage(ctx context.Context, p *page) *Error {
	next := &l.ahead[p.ordinal]
	if !next.ready {
		if err := l.readAhead(ctx); err != nil {
			return err
		}
	}
	spare := p.buffer
	*p = next.page
	*next = nextPage{buffer: spare}
	return nil
}

// readAhead concurrently reads the next page of each shard that lacks one. Keys are spread evenly, so
// the shards run out at about the same key, and each would otherwise cost a round trip of its own. A
// list holds at most two pages of a shard, and has no request in flight between calls.
func (l *lister) readAhead(ctx context.Context) *Error {
	var due []*page
	for i := range l.pages {
		p, next := &l.pages[i], &l.ahead[i]
		if p.more && !next.ready && (!next.failed || len(p.entries) == 0) {
			due = append(due, p)
		}
	}
	// The pages share one timeout, because they wait for each other on the link.
	ctx, cancel := withTransferTimeout(ctx)
	defer cancel()
	start := time.Now()
	err := together(len(due), func(i int) *Error {
		p := due[i]
		next := &l.ahead[p.ordinal]
		next.page = page{ordinal: p.ordinal, shard: p.shard, after: p.after, has: p.has, buffer: next.buffer}
		err := l.fetch(ctx, &next.page)
		next.ready, next.failed = err == nil, err != nil
		if len(p.entries) > 0 {
			return nil // the caller may stop before it needs this page
		}
		return err
	})
	if err == nil && len(due) == len(l.pages) && time.Since(start) < quickPages {
		largest := uint32(min(maxListPage/len(l.pages), listPage))
		l.limit = max(l.limit, min(2*l.limit, largest))
	}
	return err
}

// fetch fills p with the entries after its position.
func (l *lister) fetch(ctx context.Context, p *page) *Error {
	ok := wire.Listed{Entries: p.buffer}
	ask := &wire.List{
		Log: l.r.info.Log, Shard: p.shard, Stale: l.o.stale, KeysOnly: l.o.keysOnly, Filter: l.o.filter,
		HasAfter: p.has, After: p.after, Limit: l.limit,
	}
	if err := l.ask(ctx, p, ask, &ok); err != nil {
		return err
	}
	last, has := []byte(p.after), p.has
	for i := range ok.Entries {
		if key := ok.Entries[i].Key; has && string(key) <= string(last) {
			return code.New(code.Protocol, "list: the broker returned key %.100q out of order, after %.100q", key, last)
		}
		last, has = ok.Entries[i].Key, true
	}
	if ok.More && ((p.has && ok.Next <= p.after) || (has && ok.Next < string(last))) {
		return code.New(code.Protocol, "list: the broker's page ends at key %.100q, but its continuation key is %.100q", last, ok.Next)
	}
	if l.onPage != nil {
		if err := l.onPage(l, p.ordinal, &ok); err != nil {
			return err
		}
	}
	wait.Progress(ctx)
	p.entries, p.buffer, p.more = ok.Entries, ok.Entries[:0], ok.More
	p.after, p.has = ok.Next, ok.More
	return nil
}
