// SPDX-License-Identifier: Apache-2.0

// Package keyindex maps each key of a shard to the position of its newest record. The index is
// built from committed batches, held in memory, and saved as a snapshot file in the shard's
// directory. It can always be rebuilt from the log.
//
// This package is not an API: it changes freely between releases.
package keyindex

import (
	"math/bits"
	"strings"
	"sync"

	"github.com/tidwall/btree"
)

// Index is the ordered index of a shard's keys. It supports one writer and many concurrent readers.
//
// A reader that reports a position with its result must call [Index.AsOf] first. The result is then
// at least as new as that position.
type Index struct {
	mu       sync.RWMutex
	items    table
	ordered  *bareTree[*item] // every item
	due      *bareTree[*item] // the items that expire
	sequence uint64
	offset   uint64
	keyBytes int64
	live     int64
	shared   int // snapshots that are still to be written: their items must not change

	relocated relocations
}

// New returns an empty index.
func New() *Index {
	return &Index{
		items: newTable(), ordered: newTree(byKey), due: newTree(byDue),
		relocated: newRelocations(),
	}
}

// Get returns the entry of a key. An expired entry is returned until it is removed.
func (x *Index) Get(key []byte) (Entry, bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	it := x.items.getBytes(key)
	if it == nil {
		return Entry{}, false
	}
	return it.Entry, true
}

// Lookup is the result of [Index.Get] for one key.
type Lookup struct {
	Entry
	Found bool
}

// GetAll appends the lookup of each key to dst. It sees all changes of a [Writer] or of a call of
// [Index.Apply], or none of them.
func (x *Index) GetAll(dst []Lookup, keys [][]byte) []Lookup {
	x.mu.RLock()
	defer x.mu.RUnlock()
	for _, key := range keys {
		var l Lookup
		if it := x.items.getBytes(key); it != nil {
			l = Lookup{it.Entry, true}
		}
		dst = append(dst, l)
	}
	return dst
}

// Writer makes several changes that readers see at once.
type Writer struct{ x *Index }

// Write blocks all other calls of the index until [Writer.Close].
func (x *Index) Write() Writer {
	x.mu.Lock()
	return Writer{x}
}

// Close shows the changes to the readers. It must be called exactly once.
func (w Writer) Close() { w.x.mu.Unlock() }

// Set stores e if it has a higher offset than the key's current entry, or the same offset and a
// higher sequence. A new key is not copied, so the index retains the memory that backs it.
func (w Writer) Set(key string, e Entry) {
	x := w.x
	x.relocated.add(e, false)
	if it := x.items.get(key); it != nil {
		x.update(it, e)
		return
	}
	x.insert(key, e)
}

// SetTombstone applies a tombstone like [Index.Remove]. If e is relocated, it also lists it.
func (w Writer) SetTombstone(key string, e Entry) {
	w.x.relocated.add(e, true)
	w.x.removeOlder(w.x.items.get(key), e.Offset)
}

// Set is [Writer.Set] for a single change.
func (x *Index) Set(key string, e Entry) {
	w := x.Write()
	defer w.Close()
	w.Set(key, e)
}

// Remove deletes the key if its entry is older than the tombstone at offset.
func (x *Index) Remove(key string, offset uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.removeOlder(x.items.get(key), offset)
}

// SetAsOf records that the index reflects every batch below sequence and every record below offset.
// [Index.Apply] does this itself. Use SetAsOf to set the starting position, or after Set and
// Remove.
func (x *Index) SetAsOf(sequence, offset uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.sequence, x.offset = sequence, offset
}

// AsOf returns how far the index reflects the log, both exclusive.
func (x *Index) AsOf() (sequence, offset uint64) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.sequence, x.offset
}

// Len is the number of keys.
func (x *Index) Len() int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.items.count
}

// LenWithout is the number of keys that do not begin with prefix. It visits those that do.
func (x *Index) LenWithout(prefix string) int {
	x.mu.RLock()
	defer x.mu.RUnlock()
	n := x.items.count
	tree(x.ordered).Ascend(&item{key: prefix}, func(it *item) bool {
		if !strings.HasPrefix(it.key, prefix) {
			return false
		}
		n--
		return true
	})
	return n
}

// LiveBytes returns the total size of the live records in the log.
func (x *Index) LiveBytes() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.live
}

func (x *Index) insert(key string, e Entry) {
	it := &item{key: key, Entry: e}
	x.items.add(it)
	tree(x.ordered).Set(it)
	if it.Until != 0 {
		tree(x.due).Set(it)
	}
	x.count(it, 1)
}

// count adds an item to the sums, or with -1 takes it off.
func (x *Index) count(it *item, times int64) {
	x.keyBytes += times * allocated(len(it.key))
	x.live += times * int64(it.Size)
}

func (x *Index) update(it *item, e Entry) {
	if !e.replaces(it.Entry) {
		return
	}
	x.live += int64(e.Size) - int64(it.Size)
	if it.Until != 0 && (it.Until != e.Until || x.shared > 0) {
		tree(x.due).Delete(it)
	}
	queued := it.Until == e.Until && x.shared == 0
	if x.shared > 0 { // a snapshot holds this one
		fresh := &item{key: it.key}
		x.items.swap(it, fresh)
		it = fresh
		tree(x.ordered).Set(it)
	}
	it.Entry = e
	if it.Until != 0 && !queued {
		tree(x.due).Set(it)
	}
}

func (x *Index) removeOlder(it *item, offset uint64) {
	if it != nil && it.Offset < offset {
		x.remove(it)
	}
}

func (x *Index) remove(it *item) {
	x.items.remove(it)
	tree(x.ordered).Delete(it)
	if it.Until != 0 {
		tree(x.due).Delete(it)
	}
	x.count(it, -1)
}

// Entry locates the newest record of a key.
type Entry struct {
	Offset   uint64 // unchanged by compaction; the key's version is Offset+1
	Sequence uint64 // sequence of the batch that holds it now
	Until    int64  // Unix microseconds at which it expires, 0 = never
	Size     uint32 // its share of the stored bytes of its batch
	Carried  bool   // relocated by compaction, so it must be found by Sequence
}

// replaces reports whether e supersedes old. The higher offset wins, and then the higher sequence.
func (e Entry) replaces(old Entry) bool {
	return e.Offset > old.Offset || (e.Offset == old.Offset && e.Sequence > old.Sequence)
}

// item is what the trees and the table point at. It is 48 bytes, a size class of the allocator: one field more costs 16
// bytes for each key.
type item struct {
	key string
	Entry
}

func byKey(a, b *item) bool { return a.key < b.key }

// byDue orders items by expiry time, then by key.
func byDue(a, b *item) bool {
	return a.Until < b.Until || (a.Until == b.Until && a.key < b.key)
}

// degree of the trees: nodes of 31 to 63 items, which costs least memory for each key and is nowhere slower.
const degree = 32

// bareTree is a [btree.BTreeG] without its methods, for use in fields. The compiler generates those
// methods again in every package that can reach such a field, which slows down each build.
type bareTree[T any] btree.BTreeG[T]

func newTree[T any](less func(a, b T) bool) *bareTree[T] {
	return (*bareTree[T])(btree.NewBTreeGOptions(less, btree.Options{NoLocks: true, Degree: degree}))
}

// tree returns t with its methods. It is no method, because its result would then be reachable.
func tree[T any](t *bareTree[T]) *btree.BTreeG[T] { return (*btree.BTreeG[T])(t) }

// The index uses this much memory, in bytes:
//
//	per key    its length, rounded up by the allocator
//	           + 48 for its item
//	           + 16 for its pointer in a tree node that is at least half full
//	           + 16 for the expiry tree, if it expires
//	           + 32 for the tree by offset, if compaction has relocated its record
//	per cell   12, with 1.25 to 1.6 cells per key
//	once       4 KiB
//
// That is 79 to 131 bytes in addition to the key. While a snapshot is open, changed entries are
// copied, which can double the total. TestReportedMemoryIsAccurate checks these figures.
const (
	itemBytes  = 48
	orderBytes = 16
	baseBytes  = 4 << 10

	relocatedBytes = 32
)

// Bytes returns the index's memory use, accurate to about 15 percent.
func (x *Index) Bytes() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return baseBytes + x.keyBytes + int64(x.items.cells)*cellBytes +
		int64(x.items.count)*(itemBytes+orderBytes) + int64(tree(x.due).Len())*orderBytes +
		int64(tree(x.relocated.byOffset).Len())*relocatedBytes
}

// KeyBytes returns the part of [Index.Bytes] that the keys themselves take. Unlike that, it is the same in every run.
func (x *Index) KeyBytes() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.keyBytes
}

// allocated estimates the allocator's size class for n bytes. Classes are about an eighth of a
// power of two apart.
func allocated(n int) int64 {
	step := max(8, 1<<max(0, bits.Len(uint(n))-4))
	return int64((n + step - 1) / step * step)
}

// Ascend calls f for each key with the prefix, in byte order, until f returns false. If hasAfter is
// set, it starts after the given key. Ascend blocks the writer, so f must be quick and must not
// call the index. Read large ranges in pages.
func (x *Index) Ascend(prefix, after string, hasAfter bool, f func(key string, e Entry) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	from := prefix
	if hasAfter && after >= prefix {
		from = after
	}
	tree(x.ordered).Ascend(&item{key: from}, func(it *item) bool {
		if hasAfter { // only the first key can be equal, and comparing the others costs cache misses
			if hasAfter = false; it.key == after {
				return true
			}
		}
		return strings.HasPrefix(it.key, prefix) && f(it.key, it.Entry)
	})
}

// Due calls f for up to limit entries that have expired at now, earliest first, until f returns
// false. It does not remove them. f has the same restrictions as in [Index.Ascend].
func (x *Index) Due(now int64, limit int, f func(key string, e Entry) bool) {
	x.mu.RLock()
	defer x.mu.RUnlock()
	tree(x.due).Scan(func(it *item) bool {
		if it.Until > now || limit <= 0 {
			return false
		}
		limit--
		return f(it.key, it.Entry)
	})
}

// NextDue returns the earliest expiry time, or 0 if no entry expires.
func (x *Index) NextDue() int64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	if it, ok := tree(x.due).Min(); ok {
		return it.Until
	}
	return 0
}

// Sweep removes, a page at a time, the entries whose records retention has deleted.
type Sweep struct {
	x        *Index
	sequence uint64
	offset   uint64
	after    string
	begun    bool
}

// SweepBelow starts a sweep for a log that now begins at sequence and offset. A relocated record is
// judged by its sequence, not its offset.
func (x *Index) SweepBelow(sequence, offset uint64) *Sweep {
	return &Sweep{x: x, sequence: sequence, offset: offset}
}

// Next examines up to limit keys and returns how many it removed. more is false after the last key.
// An entry set during the sweep is removed only if its record was deleted too.
func (s *Sweep) Next(limit int) (removed int, more bool) {
	x := s.x
	x.mu.Lock()
	defer x.mu.Unlock()
	var gone []*item
	looked := 0
	tree(x.ordered).Ascend(&item{key: s.after}, func(it *item) bool {
		if s.begun && it.key == s.after {
			return true
		}
		if looked == limit {
			more = true
			return false
		}
		looked++
		s.after = it.key
		if it.Sequence < s.sequence || (!it.Carried && it.Offset < s.offset) {
			gone = append(gone, it)
		}
		return true
	})
	s.begun = s.begun || looked > 0
	for _, it := range gone {
		x.remove(it)
	}
	return len(gone), more
}
