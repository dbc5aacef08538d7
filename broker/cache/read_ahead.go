// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/storage/keyindex"
	"margay.dev/wire"
)

const (
	// aheadBytes bounds the memory of all read-aheads. One list gets at most half.
	aheadBytes = 64 << 20
	// aheadKeyBytes is the memory of a key without its value, and aheadBaseBytes that of an empty
	// read-ahead.
	aheadKeyBytes, aheadBaseBytes = 88, 16 << 10
	// aheadGrowth is the factor by which each read-ahead of a list exceeds the previous one, so that
	// a list that is abandoned has wasted work only in proportion to its length.
	aheadGrowth = 16
	// maxAheadValue is the largest value to read ahead. Larger ones share a batch with few others.
	maxAheadValue = 4 << 10
	// aheadTime bounds the delay that reading ahead adds to a page.
	aheadTime = 500 * time.Millisecond
	// aheadIdle is how long a read-ahead waits for its list's next request.
	aheadIdle = 5 * time.Second
)

// Lists reads values ahead for the lists in progress on a broker. If keys were written in random
// order, each key of a page is in another batch, which must be read and verified whole. A
// read-ahead covers many pages, and reads each batch once for all of them.
//
// It never decides what a list returns. Each page still walks the index, and uses a value only if it
// has the offset that the index names. The zero value is ready, and safe for concurrent use.
type Lists struct {
	mu     sync.Mutex
	idle   map[listPosition]*readAhead
	active int   // read-aheads, idle or in use
	bytes  int64 // memory that the lists have reserved
}

// listPosition identifies the next request of a list.
type listPosition struct {
	shard  Shard // one generation of the shard, in which an offset always has the same record
	filter wire.Filter
	after  string
}

// readAhead holds the values of a list's next keys.
type readAhead struct {
	lists    *Lists
	reserved int64
	expiry   *time.Timer

	size  int  // keys to read next time
	ended bool // nothing is left to read ahead
	keys  []aheadKey
	next  int // index of the first key that the page has not passed
	order []aheadRead
	data  []byte
}

// aheadKey is a key with its record, whose headers and value are in readAhead.data.
type aheadKey struct {
	key                string
	offset, generation uint64
	appendTime         int64
	start              uint32
	headers, value     uint16 // lengths
	loaded             bool
}

// aheadRead is the read of one aheadKey.
type aheadRead struct {
	sequence, offset uint64
	key              int
}

// List is like [Pager.List]. It reads ahead if the previous page of the same list was scattered over
// the log.
func (ls *Lists) List(ctx context.Context, p *Pager, s Shard, f *wire.List) (*wire.Listed, error) {
	if f.KeysOnly {
		return p.List(ctx, s, f)
	}
	var a *readAhead
	if f.HasAfter {
		a = ls.take(listPosition{s, f.Filter, f.After})
	}
	p.lister.ahead, p.lister.values.batches = a, 0
	out, err := p.List(ctx, s, f)
	p.lister.ahead = nil
	if err != nil || !out.More {
		ls.release(a)
		return out, err
	}
	if a == nil && p.lister.values.batches > max(len(out.Entries)/4, 4) {
		a = ls.start(len(out.Entries))
	}
	ls.keep(listPosition{s, f.Filter, out.Next}, a)
	return out, nil
}

// start returns an empty read-ahead, or nil if there is no memory for one.
func (ls *Lists) start(page int) *readAhead {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.bytes+aheadBaseBytes > aheadBytes {
		return nil
	}
	ls.active++
	ls.bytes += aheadBaseBytes
	return &readAhead{lists: ls, reserved: aheadBaseBytes, size: aheadGrowth * max(page, 1)}
}

// take returns the read-ahead that waits at a position, if any, for the caller's exclusive use.
func (ls *Lists) take(at listPosition) *readAhead {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	a := ls.idle[at]
	if a != nil {
		a.expiry.Stop()
		delete(ls.idle, at)
	}
	return a
}

// keep saves a read-ahead for the list's next request. a may be nil.
func (ls *Lists) keep(at listPosition, a *readAhead) {
	if a == nil {
		return
	}
	ls.mu.Lock()
	if ls.idle == nil {
		ls.idle = map[listPosition]*readAhead{}
	}
	other := ls.idle[at] // of another client's list
	if other != nil {
		other.expiry.Stop()
	}
	ls.idle[at], a.expiry = a, time.AfterFunc(aheadIdle, func() { ls.release(ls.take(at)) })
	ls.mu.Unlock()
	ls.release(other)
}

// release frees the memory of a read-ahead that is not idle. a may be nil.
func (ls *Lists) release(a *readAhead) {
	if a == nil {
		return
	}
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.active--
	ls.bytes -= a.reserved
}

// reserve changes the read-ahead's reservation to want bytes, or to less if that exceeds its share.
func (a *readAhead) reserve(want int64) {
	ls := a.lists
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.bytes -= a.reserved
	a.reserved = max(min(want, aheadBytes/int64(max(ls.active, 2)), aheadBytes-ls.bytes), aheadBaseBytes)
	ls.bytes += a.reserved
}

// seek prepares for the page that w is about to walk, and reads ahead if no value is left.
func (a *readAhead) seek(ctx context.Context, r *reading, w *walk) {
	var found bool
	a.next, found = slices.BinarySearchFunc(a.keys, w.after, func(k aheadKey, after string) int { return cmp.Compare(k.key, after) })
	if found {
		a.next++
	}
	if a.next < len(a.keys) || a.ended {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, aheadTime)
	defer cancel()
	a.collect(ctx, r, *w)
	a.load(ctx, r)
}

// collect replaces the keys with the next ones, and allocates the memory for their values.
func (a *readAhead) collect(ctx context.Context, r *reading, w walk) {
	valueBytes := 0
	a.reserve(aheadBytes)
	a.keys, a.order, a.next = a.keys[:0], a.order[:0], 0
	fits := func() bool { return int64(valueBytes+len(a.keys)*aheadKeyBytes) < a.reserved }
	for more := true; more && len(a.keys) < a.size && fits() && ctx.Err() == nil; a.ended = !more && fits() {
		more = w.page(r, pageKeys, func(key string, e keyindex.Entry) {
			if !fits() {
				return
			}
			if e.Size <= maxAheadValue {
				a.order = append(a.order, aheadRead{e.Sequence, e.Offset, len(a.keys)})
				valueBytes += int(e.Size)
			}
			a.keys = append(a.keys, aheadKey{key: key, offset: e.Offset})
		})
	}
	a.ended = a.ended || len(a.keys) == 0 // the filter matches too few keys to look again
	a.size = min(a.size*aheadGrowth, aheadBytes/aheadKeyBytes)
	if cap(a.keys) > 2*len(a.keys) { // the share has shrunk
		a.keys, a.order = slices.Clone(a.keys), slices.Clone(a.order)
	}
	if cap(a.data) < valueBytes-valueBytes/16 || cap(a.data) > valueBytes+valueBytes/16 {
		a.data = make([]byte, 0, valueBytes)
	}
	a.reserve(int64(cap(a.data) + cap(a.keys)*aheadKeyBytes))
}

// load reads the keys' values in log order. It skips those that it cannot read in time or at all,
// because the page that needs them reads them itself and reports any error.
func (a *readAhead) load(ctx context.Context, r *reading) {
	slices.SortFunc(a.order, func(x, y aheadRead) int {
		if x.sequence != y.sequence {
			return cmp.Compare(x.sequence, y.sequence)
		}
		return cmp.Compare(x.offset, y.offset)
	})
	a.data = a.data[:0]
	x := reader{first: -1}
	for todo := a.order; len(todo) > 0 && ctx.Err() == nil; {
		n := 1
		for n < len(todo) && todo[n].sequence == todo[0].sequence {
			n++
		}
		if n > 1 { // a lone value costs no more when its page reads it
			a.loadBatch(&x, r, todo[:n])
		}
		todo = todo[n:]
	}
}

func (a *readAhead) loadBatch(x *reader, r *reading, reads []aheadRead) {
	x.reset()
	x.limit = cap(a.data) - len(a.data)
	for _, read := range reads {
		x.add(nil, &keyindex.Entry{Sequence: read.sequence, Offset: read.offset})
	}
	_ = x.take(r.shard, x.want) // leaves the entries that it could not read empty
	for i := range x.entries {
		e, k := &x.entries[i], &a.keys[reads[i].key]
		if e.Kind == wire.EntryValue && len(e.Headers)+len(e.Value) <= maxAheadValue {
			k.generation, k.appendTime, k.loaded = e.Generation, e.AppendTime, true
			k.start, k.headers, k.value = uint32(len(a.data)), uint16(len(e.Headers)), uint16(len(e.Value))
			a.data = append(append(a.data, e.Headers...), e.Value...)
		}
	}
}

// add adds a complete entry to x if the key's record was read ahead, and reports whether it was. The
// keys of successive calls must ascend. a may be nil.
func (a *readAhead) add(x *reader, key string, at *keyindex.Entry) bool {
	if a == nil {
		return false
	}
	for a.next < len(a.keys) && a.keys[a.next].key < key {
		a.next++
	}
	if a.next == len(a.keys) || !a.keys[a.next].loaded || a.keys[a.next].offset != at.Offset {
		return false
	}
	k := &a.keys[a.next]
	a.next++
	data := a.data[k.start:]
	x.entries = append(x.entries, wire.Entry{
		Kind: wire.EntryValue, Key: x.keep([]byte(key)), Offset: at.Offset, Expires: at.Until, Generation: k.generation,
		AppendTime: k.appendTime, Headers: x.keep(data[:k.headers]), Value: x.keep(data[k.headers:][:k.value]),
	})
	return true
}
