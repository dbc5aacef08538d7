// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/delivery/fanout"
	"margay.dev/broker/internal/indexes/keyfilter"
	"margay.dev/broker/internal/reading/logread"
	"margay.dev/storage"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const (
	turnBytes = 64 << 10  // approximate catch-up bytes per loop iteration
	turnUnits = 256       // maximum catch-up steps per loop iteration
	readChunk = 256 << 10 // bytes per log read of a history
	heldBytes = 256 << 10 // approximate entry bytes that a history buffers before sending
	// maxEntries limits the bytes in a frame of entries. A single entry may be larger.
	maxEntries = 1 << 20
)

// catchUp sends the initial data of watches: a snapshot or a history. Each call of turn sends a
// part, so that live changes are delivered in between.
type catchUp interface {
	turn(ctx context.Context, f *feed) (bytes int, done bool, err error)
}

// catchUp advances the pending catch-ups round-robin, and reports whether more work is ready. That
// includes the frames that it has added, which only the next step flushes. An error means that the lane is
// broken.
func (f *feed) catchUp(ctx context.Context) (more bool, err error) {
	f.awaitsSlot = false
	if len(f.catching) == 0 || f.sub.Throttled() || time.Now().Before(f.idleUntil) {
		return false, nil
	}
	var sent, units int
	var refused int // catch-ups in a row that found no permit
	for sent < turnBytes && units < turnUnits && len(f.catching) > refused {
		c := f.catching[0]
		n, done, err := c.turn(ctx, f)
		if notYet, ok := errors.AsType[*notYetError](err); ok {
			f.idleUntil = time.Now().Add(max(notYet.why.RetryAfter, time.Millisecond))
			return units > 0, nil
		}
		switch {
		case errors.Is(err, errNoPermit): // the snapshots continue meanwhile
			refused++
		case err != nil:
			return false, err
		default:
			refused = 0
			units++
		}
		sent += n
		f.catching[0] = nil
		f.catching = f.catching[1:]
		if !done {
			f.catching = append(f.catching, c)
		}
	}
	f.awaitsSlot = refused > 0 && refused == len(f.catching)
	return units > 0, nil
}

// errNoPermit means that a catch-up must wait for the history pool, which then wakes the feed.
var errNoPermit = errors.New("no permit of the history pool is free")

// notYetError postpones a catch-up.
type notYetError struct{ why *code.Error }

func (e *notYetError) Error() string { return "the watch cannot start yet: " + e.why.Error() }

// snapshot sends one watch the current value of each matching key.
type snapshot struct {
	watch *watch
	walk  *walk
}

func (f *feed) beginSnapshot(x *watch) {
	x.catching = true
	f.catching = append(f.catching, &snapshot{x, walkOf(x.filter)})
	f.w.stats.Snapshots.Add(1)
	if x.how == wire.HowReset {
		f.w.stats.Resets.Add(1)
	}
}

func (s *snapshot) turn(ctx context.Context, f *feed) (n int, done bool, err error) {
	if s.watch.over {
		return 0, true, nil
	}
	r, err := read(ctx, f.shard)
	if why := code.From(err); why != nil {
		if ctx.Err() != nil || why.Code == code.Opening || why.Code == code.Overloaded {
			return 0, false, &notYetError{why} // if ctx has ended, the next Step reports it
		}
		f.drop(s.watch, why)
		return 0, true, nil
	}
	f.lister.r, f.lister.walk, f.lister.left = &r, s.walk, turnBytes
	page, _, more, err := f.lister.next(pageKeys, true)
	if why := code.From(err); why != nil {
		f.drop(s.watch, why)
		return 0, true, nil
	}
	if len(page) > 0 {
		n = f.lister.values.bytes
		if err := f.entries(s.watch, page); err != nil {
			return n, false, err
		}
	}
	if more {
		return n, false, nil
	}
	return n, true, f.done(s.watch)
}

// entries sends a watch's entries, split into frames of bounded size.
func (f *feed) entries(x *watch, list []wire.Entry) error {
	f.w.stats.Entries.Add(uint64(len(list)))
	for len(list) > 0 {
		n, size := 0, 0
		for n < len(list) && n < wire.MaxEntries && (n == 0 || size+list[n].Size() <= maxEntries) {
			size += list[n].Size()
			n++
		}
		if err := f.sub.Add(0, &wire.WatchEntries{Shard: f.id, ID: x.id, Entries: list[:n]}); err != nil {
			return err
		}
		list = list[n:]
	}
	return nil
}

// done notifies a watch that its initial data is complete.
func (f *feed) done(x *watch) error {
	x.catching = false
	return f.sub.Add(0, &wire.WatchDone{Shard: f.id, ID: x.id, From: x.from})
}

// history replays changes to watches that started together, each from its own offset. They share
// one pass over the log, because a reconnecting client resumes many watches at about the same
// offset.
type history struct {
	watches []*watch
	index   *keyfilter.Index[*watch]
	seq     uint64 // next batch to read
	until   uint64 // first batch that is delivered live
	next    uint64 // next offset

	held    map[*watch][]wire.Entry // read but not sent; they point into the read buffer
	order   []*watch                // the keys of held, in order
	bytes   int                     // size of held
	records batch.Reader
}

// hit is a record of a batch that matches a watch.
type hit struct {
	watch *watch
	index int
	null  bool
}

func (f *feed) beginHistory(adds []*watch, pos fanout.Position) {
	h := &history{index: keyfilter.NewIndex[*watch](), held: map[*watch][]wire.Entry{}, until: pos.Sequence, next: pos.Offset}
	for _, x := range adds {
		if x.how != wire.HowHistory || x.over {
			continue
		}
		x.catching = true
		h.next = min(h.next, x.offset)
		h.watches = append(h.watches, x)
		keyfilter.Add(h.index, x, []wire.Filter{x.filter})
	}
	if len(h.watches) == 0 {
		return
	}
	f.w.stats.Histories.Add(1)
	seq, err := f.shard.Find(h.next)
	if err != nil {
		h.drop(f, host.ReadError(err))
		return
	}
	h.seq = seq
	f.catching = append(f.catching, h)
}

// drop ends the history's watches. The client resumes each at its offset, or starts over if that
// offset has been deleted.
func (h *history) drop(f *feed, why *code.Error) {
	for _, x := range h.watches {
		if !x.over {
			f.drop(x, why)
		}
	}
}

var chunks = sync.Pool{New: func() any { return new([readChunk]byte) }}

func (h *history) turn(_ context.Context, f *feed) (n int, done bool, err error) {
	if h.seq >= h.until || !h.anyOpen() {
		return 0, true, h.done(f)
	}
	if !f.sub.MayReadHistory() {
		return 0, false, errNoPermit
	}
	buf := chunks.Get().(*[readChunk]byte)
	defer chunks.Put(buf) // the entries that point into buf have been encoded by then
	chunk, err := f.shard.Read(buf[:], h.seq, readChunk)
	f.sub.CountHistory(len(chunk))
	if gap, ok := errors.AsType[*storage.GapError](err); ok {
		h.seq = gap.ToSequence
		return 0, false, f.sub.Add(0, &wire.Gap{Shard: f.id, From: h.next, To: gap.ToOffset, Reason: wire.GapAcceptedLoss})
	}
	if errors.Is(err, storage.ErrDropped) || f.shard.View().Start.Offset > h.next {
		h.drop(f, f.shard.View().OutOfRange(h.next))
		return 0, true, nil
	}
	if err == nil && len(chunk) == 0 {
		err = storage.ErrDropped // an in-memory log was reopened
	}
	if err != nil {
		h.drop(f, host.ReadError(err))
		return 0, true, nil
	}
	for b := range logread.Batches(chunk) {
		if h.seq >= h.until || err != nil {
			break
		}
		h.seq = b.Sequence() + 1
		if !b.TakesOffsets() { // a skip moves the position, and matches no watch
			continue
		}
		h.next = b.NextOffset()
		if !h.batch(b) {
			n += h.bytes
			if err = h.send(f); err == nil {
				// The producer's data cannot be decompressed. Live subscribers get the same gap.
				err = f.sub.Add(0, &wire.Gap{Shard: f.id, From: b.BaseOffset(), To: b.NextOffset(), Reason: wire.GapUnreadable})
			}
		} else if h.bytes > heldBytes {
			n += h.bytes
			err = h.send(f)
		}
	}
	n += h.bytes
	if err == nil {
		err = h.send(f)
	}
	for _, x := range h.watches {
		x.offset = max(x.offset, h.next)
	}
	return n, false, err
}

// send sends each watch its buffered entries.
func (h *history) send(f *feed) error {
	for _, x := range h.order {
		if err := f.entries(x, h.held[x]); err != nil {
			return err
		}
	}
	clear(h.held)
	h.order, h.bytes = h.order[:0], 0
	return nil
}

// anyOpen reports whether any of the history's watches is still open.
func (h *history) anyOpen() bool {
	return slices.ContainsFunc(h.watches, func(x *watch) bool { return !x.over })
}

func (h *history) done(f *feed) error {
	for _, x := range h.watches {
		if x.over {
			continue
		}
		if err := f.done(x); err != nil {
			return err
		}
	}
	return nil
}

// batch buffers each watch's entries from b, and reports whether b is readable.
func (h *history) batch(b batch.Batch) bool {
	hits := h.match(b)
	if len(hits) == 0 {
		return true
	}
	h.records.Reset(b)
	defer h.records.Reset(nil)
	var rec batch.Record
	for i := 0; len(hits) > 0; i++ {
		if ok, err := h.records.Next(&rec); err != nil || !ok {
			return false
		}
		for ; len(hits) > 0 && hits[0].index == i; hits = hits[1:] {
			x, e := hits[0].watch, entryOf(b, &rec, i, hits[0].null)
			e.Headers = h.records.HeaderSection()
			if len(h.held[x]) == 0 {
				h.order = append(h.order, x)
			}
			h.held[x] = append(h.held[x], e)
			h.bytes += e.Size()
		}
	}
	return true
}

// match pairs the records of b with the watches that they match, in record order.
func (h *history) match(b batch.Batch) (hits []hit) {
	var m batch.Meta
	for metas, i := b.Metas(), 0; ; i++ {
		ok, err := metas.Next(&m)
		if !ok || err != nil {
			return hits // the batch was validated on arrival
		}
		if m.Key == nil {
			continue
		}
		offset := b.BaseOffset() + uint64(i)
		keyfilter.Match(h.index, m.Key, func(x *watch) {
			if !x.over && offset >= x.offset && !batch.Hides(x.filter.Value, m.Key) {
				hits = append(hits, hit{x, i, m.Null})
			}
		})
	}
}

// entryOf converts a record to a change of its key. A value that has since expired is still
// reported, because its expiry is a separate change.
func entryOf(b batch.Batch, r *batch.Record, index int, null bool) wire.Entry {
	e := wire.Entry{Kind: wire.EntryValue, Key: r.Key, Offset: b.BaseOffset() + uint64(index), Generation: b.Generation(), AppendTime: b.AppendTime()}
	switch {
	case null && b.IsExpired():
		e.Kind = wire.EntryExpired
	case null:
		e.Kind = wire.EntryDeleted
	default:
		e.Value = r.Value
		if r.TTL > 0 {
			e.Expires = b.AppendTime() + r.TTL.Microseconds()
		}
	}
	return e
}
