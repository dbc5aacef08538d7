// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/reading/hot"
	"margay.dev/broker/shard"
	"margay.dev/storage"
	"margay.dev/storage/keyindex"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// values is the log that stores the keys' records.
type values interface {
	View() shard.View
	Now() int64
	// Batch returns the committed batch at seq, and may use buf for it. If the log no longer holds
	// the batch, it returns [storage.ErrDropped].
	Batch(buf []byte, seq uint64) (batch.Batch, error)
}

// cachingShard is implemented by shards that cache the values read by gets.
type cachingShard interface {
	HotValue(offset uint64) *hot.Value
	OfferValue(offset uint64, v hot.Value)
}

var _ cachingShard = (*host.Shard)(nil)

// keepBuffer is the size of the largest buffer that a reader keeps for reuse.
const keepBuffer = 1 << 20

// firstRunBytes bounds the stored bytes of the first run, whose compression is unknown. A page of small
// values is a single run.
const firstRunBytes = 64 << 10

// wanted is a value to read.
type wanted struct {
	at   keyindex.Entry
	into int // index in reader.entries
}

// reader reads the values of keys from the log. It is not safe for concurrent use. It reuses its
// buffers, so each read overwrites the previous results.
type reader struct {
	buf     []byte
	arena   []byte // backs the entries' values and headers
	records batch.Reader
	rec     batch.Record
	want    []wanted
	entries []wire.Entry
	bytes   int // encoded size of the entries
	limit   int // maximum for bytes
	first   int // the entry that is read regardless of limit; -1 for none

	batches   int  // counts the reads
	overtaken bool // compaction has removed a wanted record, because its key was written or has expired

	offerTo cachingShard // receives the values that a get reads; nil for a list
}

func (x *reader) reset() {
	if cap(x.buf) > keepBuffer {
		x.buf = nil
	}
	if cap(x.arena) > keepBuffer {
		x.arena = nil
	}
	x.arena = x.arena[:0]
	x.nextPage()
}

// nextPage drops the entries. The bytes that they refer to stay valid until reset.
func (x *reader) nextPage() {
	clear(x.entries)
	x.want, x.entries, x.bytes, x.overtaken = x.want[:0], x.entries[:0], 0, false
	x.records.Reset(nil)
}

// add adds an entry for a key. at locates its value, and is nil if the key has none.
func (x *reader) add(key []byte, at *keyindex.Entry) {
	if at != nil {
		x.want = append(x.want, wanted{*at, len(x.entries)})
	}
	x.entries = append(x.entries, wire.Entry{Key: key})
}

// addHot adds a complete entry if the value is cached, and reports whether it was.
func (x *reader) addHot(key []byte, at *keyindex.Entry) bool {
	if x.offerTo == nil {
		return false
	}
	v := x.offerTo.HotValue(at.Offset)
	if v == nil {
		return false
	}
	x.entries = append(x.entries, wire.Entry{
		Kind: wire.EntryValue, Key: key, Offset: at.Offset, Expires: at.Until,
		Generation: v.Generation, AppendTime: v.AppendTime, Value: v.Data, Headers: v.Headers,
	})
	return true
}

// fill reads the wanted values until the entries would exceed limit bytes. If first is set, the first
// value is read regardless of its size. fill returns the number of leading entries that are complete.
//
// It reads in runs of consecutive entries that are likely to fit, each in log order. If it read all in
// log order, the limit would be spent on values after the first missing one, which no response has.
//
// If a key has lost its value meanwhile, its entry is EntryNone. If a key's batch cannot be
// decompressed, fill calls unreadable and fails with any error that it returns.
func (x *reader) fill(r *reading, limit int, first bool, unreadable func(key []byte) error) (complete int, err error) {
	x.limit, x.first = limit, -1
	if first && len(x.want) > 0 {
		x.first = x.want[0].into
	}
	all := x.want
	defer func() { x.want = all[:0] }() // keeps the buffer
	stored := 0                         // stored bytes of the earlier runs
	for rest := all; len(rest) > 0; {
		n, size := leadingRun(rest, x.runBytes(stored))
		x.want, rest = rest[:n:n], rest[n:]
		stored += size
		over, err := x.readRun(r, unreadable)
		if err != nil {
			return 0, err
		}
		if over {
			return x.unread(), nil
		}
	}
	return len(x.entries), nil
}

// runBytes returns the stored bytes for the next run. If they expand like the earlier runs, they take
// half of the remaining space.
func (x *reader) runBytes(stored int) int {
	half := (x.limit - x.bytes) / 2
	if x.bytes == 0 {
		return min(half, firstRunBytes)
	}
	return int(float64(half) * min(float64(stored)/float64(x.bytes), 1))
}

// leadingRun returns how many of the first values have at most limit stored bytes, and their size. The
// first always counts.
func leadingRun(values []wanted, limit int) (n, size int) {
	for i, w := range values {
		if i > 0 && size+int(w.at.Size) > limit {
			return i, size
		}
		size += int(w.at.Size)
	}
	return len(values), size
}

// readRun reads the values in x.want in log order, each batch once. It reports whether one exceeded
// the limit, and then leaves the unread ones in x.want.
func (x *reader) readRun(r *reading, unreadable func(key []byte) error) (over bool, err error) {
	for tries := 0; len(x.want) > 0; tries++ {
		if tries == maxMoved {
			return false, errKeepsMoving()
		}
		if len(x.want) > 1 {
			slices.SortFunc(x.want, x.order)
		}
		over, err = x.pass(r, unreadable)
		if err != nil || over {
			return over, err
		}
	}
	return false, nil
}

func errKeepsMoving() *code.Error {
	return code.New(code.Unavailable, "compaction moved the record repeatedly while it was being read").Retry(100 * time.Millisecond)
}

// order sorts the entry that must be read first, and the rest in log order.
func (x *reader) order(a, b wanted) int {
	switch {
	case a.into == b.into:
		return 0
	case a.into == x.first:
		return -1
	case b.into == x.first:
		return 1
	}
	return cmp.Or(cmp.Compare(a.at.Sequence, b.at.Sequence), cmp.Compare(a.at.Offset, b.at.Offset))
}

// unread returns the index of the first entry whose value has not been read.
func (x *reader) unread() int {
	least := len(x.entries)
	for i := range x.want {
		least = min(least, x.want[i].into)
	}
	return least
}

// pass tries once to read each wanted value. A value stays in x.want if it does not fit the
// response, or if compaction moved it and it has been looked up again.
func (x *reader) pass(r *reading, unreadable func(key []byte) error) (over bool, err error) {
	todo := x.want
	var moved []wanted
	for len(todo) > 0 {
		n := 1
		for n < len(todo) && todo[n].at.Sequence == todo[0].at.Sequence && todo[n].at.Offset > todo[n-1].at.Offset {
			n++
		}
		switch err := x.take(r.shard, todo[:n]); {
		case errors.Is(err, storage.ErrDropped):
			moved = x.again(r, todo[:n], moved)
		case errors.Is(err, batch.ErrCompression):
			for _, w := range todo[:n] {
				if err := unreadable(x.entries[w.into].Key); err != nil {
					return false, err
				}
			}
		case errors.Is(err, errOver):
			x.want = append(moved, x.left(todo)...)
			return true, nil
		case err != nil:
			return false, host.ReadError(err)
		}
		todo = todo[n:]
	}
	x.want = append(x.want[:0], moved...)
	return false, nil
}

// left returns the elements of todo whose entries are not filled.
func (x *reader) left(todo []wanted) []wanted {
	return slices.DeleteFunc(todo, func(w wanted) bool { return x.entries[w.into].Kind != wire.EntryNone })
}

// again repeats the lookup of keys whose records have moved.
func (x *reader) again(r *reading, gone, moved []wanted) []wanted {
	r.absent = absentOf(r.shard)
	for _, w := range gone {
		at, ok := r.lookup(x.entries[w.into].Key)
		if ok {
			moved = append(moved, wanted{at, w.into})
		}
		if !ok || at.Offset != w.at.Offset {
			x.overtaken = true
		}
	}
	return moved
}

var (
	errOver   = errors.New("the response has reached its size limit")
	errAbsent = errors.New("the key index points to a batch that does not contain the record")
)

// take reads the batch that holds group's records and fills their entries. The offsets in group
// must ascend.
func (x *reader) take(s values, group []wanted) error {
	x.batches++
	b, err := s.Batch(x.buf[:cap(x.buf)], group[0].at.Sequence)
	if err != nil {
		return err
	}
	if len(b) > cap(x.buf) { // do not keep b as the buffer: it may alias an in-memory log
		x.buf = make([]byte, 0, max(len(b), 2*4096))
	}
	x.records.Reset(b)
	if !b.IsCarried() || len(group) == 1 {
		return x.find(group)
	}
	for left := len(group); left > 0; { // relocated records need not be in offset order
		ok, err := x.records.Next(&x.rec)
		switch {
		case err != nil:
			return err
		case !ok:
			return errAbsent
		}
		i, found := slices.BinarySearchFunc(group, x.records.Offset(), func(w wanted, offset uint64) int { return cmp.Compare(w.at.Offset, offset) })
		if !found {
			continue
		}
		if !x.set(&group[i]) {
			return errOver
		}
		left--
	}
	return nil
}

// find fills the entries of records that are in the same order as in their batch.
func (x *reader) find(group []wanted) error {
	for i := range group {
		ok, err := x.records.Find(group[i].at.Offset, &x.rec)
		switch {
		case err != nil:
			return err
		case !ok:
			return errAbsent
		case !x.set(&group[i]):
			return errOver
		}
	}
	return nil
}

// set fills an entry from the record just read, and reports whether it fit within the limit.
func (x *reader) set(w *wanted) bool {
	e := x.entries[w.into]
	e.Kind, e.Offset, e.Expires = wire.EntryValue, w.at.Offset, w.at.Until
	e.Generation, e.AppendTime = x.records.Generation(), x.records.AppendTime()
	e.Value = x.rec.Value
	e.Headers = x.records.HeaderSection()
	if n := e.Size(); w.into == x.first || x.bytes+n <= x.limit {
		x.bytes += n
		e.Headers, e.Value = x.keep(e.Headers), x.keep(e.Value)
		x.entries[w.into] = e
		if x.offerTo != nil {
			x.offerTo.OfferValue(e.Offset, hot.Value{Generation: e.Generation, AppendTime: e.AppendTime, Headers: e.Headers, Data: e.Value})
		}
		return true
	}
	return false
}

// keep copies p to the arena, because the next batch overwrites the read buffer.
func (x *reader) keep(p []byte) []byte {
	at := len(x.arena)
	x.arena = append(x.arena, p...)
	return x.arena[at:len(x.arena):len(x.arena)]
}
