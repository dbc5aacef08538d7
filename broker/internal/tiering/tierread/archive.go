// SPDX-License-Identifier: Apache-2.0

package tierread

import (
	"fmt"
	"iter"
	"sort"
	"time"

	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/storage/segment"
	"margay.dev/storage/tier"
	"margay.dev/wire/batch"
)

// Archive is the objects of one shard. It is safe for concurrent use.
//
// If a method needs bytes that are not cached, its error is a [pendingError]. Any other error is a failure of
// the store or of the object, names the object, and may pass.
type Archive struct {
	Cache  *Cache
	Log    batch.LogID
	Shard  uint32
	Tenant string
	Quit   <-chan struct{} // closed when the shard ends
	// Lists reports whether the manifest still has a row.
	Lists func(batch.TierRow) bool

	appendTimes hot.Memo[uint64, appendTime] // by offset
}

// target selects a batch. It reports whether an index entry comes after that batch.
type target func(segment.Entry) bool

var errNotListed = fmt.Errorf("%w: it does not match its row in the manifest", tier.ErrDamaged)

// Read is [storage.Log.ReadTo] for a sequence in rows[0]. It copies the batches, so that the result pins
// no memory of the cache. If more than one batch is requested, it reads ahead, into the later rows too.
func (a *Archive) Read(rows []batch.TierRow, buf []byte, seq, until uint64, maxBytes int) ([]byte, error) {
	at := func(e segment.Entry) bool { return e.Sequence > seq }
	p, found, err := a.rangeAt(rows[0], at)
	if err != nil {
		return nil, err
	}
	var from, to int // bounds of the result in found.data
	for position, b := range found.batches(at) {
		if b.Sequence() == seq {
			from, to = position, position+len(b)
		}
		if b.Sequence() <= seq {
			continue
		}
		if b.Sequence() >= until || to-from+len(b) > maxBytes {
			break
		}
		to += len(b)
	}
	if to == from {
		return nil, a.failure(rows[0], found.missing())
	}
	a.advance(rows, p, to == len(found.data), until > seq+1)
	return append(buf[:0], found.data[from:to]...), nil
}

// FindOffset returns the sequence of the batch that holds one of the row's offsets.
func (a *Archive) FindOffset(row batch.TierRow, offset uint64) (uint64, error) {
	b, err := a.batchAt(row, offset)
	if err != nil {
		return 0, err
	}
	return b.Sequence(), nil
}

// batchAt returns the batch or the skip that holds one of the row's offsets. It aliases the cache.
func (a *Archive) batchAt(row batch.TierRow, offset uint64) (batch.Batch, error) {
	at := func(e segment.Entry) bool { return e.Offset > offset }
	_, found, err := a.rangeAt(row, at)
	if err != nil {
		return nil, err
	}
	for _, b := range found.batches(at) {
		if b.TakesOffsets() && b.NextOffset() > offset {
			return b, nil
		}
	}
	return nil, a.failure(row, found.missing())
}

// FindTime returns the base offset of the row's first batch that was appended at or after t (us). The
// row must have one.
func (a *Archive) FindTime(row batch.TierRow, t int64) (uint64, error) {
	if row.FirstAppendTime >= t {
		return row.FromOffset, nil
	}
	// The target is the last batch before t, because the one after it may begin the next range.
	at := func(e segment.Entry) bool { return e.AppendTime >= t }
	_, found, err := a.rangeAt(row, at)
	if err != nil {
		return 0, err
	}
	for _, b := range found.batches(at) {
		if b.AppendTime() >= t {
			return b.BaseOffset(), nil
		}
	}
	if found.err != nil {
		return 0, a.failure(row, found.err)
	}
	return found.end().Offset, nil
}

// TimeIndex returns the time index of a row, unverified. The caller must not modify it.
func (a *Archive) TimeIndex(row batch.TierRow) ([]byte, error) {
	c := a.Cache
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.current(a.objectOf(row).times)
	if p == nil {
		o := a.objectOf(row)
		p = &piece{object: o, kind: timesPiece, tenant: a.Tenant, position: o.layout.TimeIndexAt(), size: o.layout.TimeIndex}
		if err := c.request(p); err != nil {
			return nil, a.failure(row, err)
		}
	}
	if err := a.ready(p); err != nil {
		return nil, err
	}
	c.spend(p)
	return p.data, a.failure(row, p.err)
}

// rangeAt returns the range that holds a target, and what it contains.
func (a *Archive) rangeAt(row batch.TierRow, at target) (*piece, content, error) {
	c := a.Cache
	c.mu.Lock()
	defer c.mu.Unlock()
	// A range needs no index. Otherwise a reader in a full cache could lose one while it waits for the
	// other, again and again.
	p := c.current(a.objectOf(row).rangeAt(at))
	if p == nil {
		index, err := a.indexOf(row)
		if err != nil {
			return nil, content{}, err
		}
		first := lastBefore(index.entries, at)
		if first < 0 || first == len(index.entries)-1 {
			return nil, content{}, a.failure(row, errNotListed)
		}
		p = c.newRange(index, first, index.object.rangeEndingAt(index.entries[first].Position))
		if err := c.request(p); err != nil {
			return nil, content{}, a.failure(row, err)
		}
	}
	c.touch(p.object.index)
	err := a.ready(p)
	return p, p.content, err
}

// indexOf returns a row's index. The caller holds Cache.mu.
func (a *Archive) indexOf(row batch.TierRow) (*piece, error) {
	p := a.Cache.current(a.objectOf(row).index)
	if p == nil {
		o := a.objectOf(row)
		p = &piece{object: o, kind: indexPiece, tenant: a.Tenant, position: o.layout.IndexAt(), size: o.layout.Index}
		if err := a.Cache.request(p); err != nil {
			return nil, a.failure(row, err)
		}
	}
	if err := a.ready(p); err != nil {
		return nil, err
	}
	return p, a.failure(row, p.err)
}

// ready touches p, and returns a [pendingError] until its fetch has ended. The caller holds Cache.mu.
func (a *Archive) ready(p *piece) error {
	a.Cache.touch(p)
	if p.state == queued || p.state == fetching {
		return &pendingError{name: p.object.name, fetched: p.fetched, quit: a.Quit}
	}
	return nil
}

// objectOf returns the cached part of a row's object, or an empty one. The caller holds Cache.mu.
func (a *Archive) objectOf(row batch.TierRow) *object {
	name := tier.NameOf(a.Log, a.Shard, row)
	if o := a.Cache.objects[name]; o != nil {
		return o
	}
	return &object{name: name, layout: tier.Layout{Segment: row.SegmentBytes, Index: row.IndexBytes, TimeIndex: row.TimeIndexBytes}}
}

// rangeAt returns the range that holds a target, or nil.
func (o *object) rangeAt(at target) *piece {
	i := sort.Search(len(o.ranges), func(i int) bool { return at(o.ranges[i].end()) })
	if i == len(o.ranges) || at(o.ranges[i].entries[0]) {
		return nil
	}
	return o.ranges[i]
}

// lastBefore returns the index of the last entry that does not come after a target, or -1.
func lastBefore(entries []segment.Entry, at target) int {
	return sort.Search(len(entries), func(i int) bool { return at(entries[i]) }) - 1
}

func (c *content) end() segment.Entry { return c.entries[len(c.entries)-1] }

// batches yields the intact batches of a range with their positions in data, from the last index entry
// that does not come after a target.
func (c *content) batches(at target) iter.Seq2[int, batch.Batch] {
	return func(yield func(int, batch.Batch) bool) {
		position := int(c.entries[lastBefore(c.entries, at)].Position - c.entries[0].Position)
		for b := range logread.Batches(c.data[min(position, len(c.data)):]) {
			if !yield(position, b) {
				return
			}
			position += len(b)
		}
	}
}

// missing returns why a range lacks the batch that the index has in it.
func (c *content) missing() error {
	if c.err != nil {
		return c.err
	}
	return errNotListed
}

// appendTimeRetry is how long an append time stays an estimate after its download has failed.
const appendTimeRetry = 10 * time.Minute

// appendTime is what is known of when a record was appended.
type appendTime struct {
	micros   int64
	fetching bool
	retryAt  time.Time // zero unless the download has failed
}

// AppendTime returns when the record at one of a row's offsets was appended (us). It never waits, and
// downloads the record only once, because every scrape of the metrics asks. Until that has succeeded, the
// result is the row's first time. fetching reports that the download is in flight.
func (a *Archive) AppendTime(row batch.TierRow, offset uint64) (micros int64, fetching bool) {
	c := a.Cache
	known, ok := a.appendTimes.Get(offset)
	if ok && (known.retryAt.IsZero() || c.cfg.Clock().Before(known.retryAt)) {
		return known.micros, known.fetching
	}
	read := func() (int64, error) { return a.readAppendTime(row, offset) }
	if exact, err := read(); err == nil {
		a.appendTimes.Put(offset, appendTime{micros: exact})
		return exact, false
	}
	if c.cfg.Inline {
		return row.FirstAppendTime, false
	}
	a.appendTimes.Put(offset, appendTime{micros: row.FirstAppendTime, fetching: true})
	c.background(func() {
		result := appendTime{micros: row.FirstAppendTime, retryAt: c.cfg.Clock().Add(appendTimeRetry)}
		if exact, err := Await(c.closing, nil, read); err == nil {
			result = appendTime{micros: exact}
		}
		a.appendTimes.Put(offset, result)
	})
	return row.FirstAppendTime, true
}

func (a *Archive) readAppendTime(row batch.TierRow, offset uint64) (int64, error) {
	b, err := a.batchAt(row, offset)
	if err != nil {
		return 0, err
	}
	return b.AppendTime(), nil
}
