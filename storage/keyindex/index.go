// SPDX-License-Identifier: Apache-2.0

package keyindex

import (
	"sync"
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

// Set stores e if it has a higher offset than the key's current entry, or the same offset and a
// higher sequence. A new key is not copied, so the index retains the memory that backs it.
func (x *Index) Set(key string, e Entry) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.relocated.add(e, false)
	if it := x.items.get(key); it != nil {
		x.update(it, e)
		return
	}
	x.insert(key, e)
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
