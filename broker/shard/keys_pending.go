// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// pendingKey is an uncommitted change to a key.
type pendingKey struct {
	key   string
	entry keyindex.Entry
	gone  bool // a tombstone
	moved bool // relocated by compaction
	adds  int8 // change of the number of keys: -1, 0 or 1; see [pendingKeys.countGrowth]
	prev  int  // number of the pending record that this one hides; -1 for none
}

func (p *pendingKey) apply(w keyindex.Writer) {
	if p.gone {
		w.SetTombstone(p.key, p.entry)
		return
	}
	w.Set(p.key, p.entry)
}

// applyBatches applies committed changes to the index, one batch at a time. A get of several keys must see all of a
// batch or none of it, and should not wait for more than one.
func applyBatches(x *keyindex.Index, changes []pendingKey) {
	for len(changes) > 0 {
		w := x.Write()
		for sequence := changes[0].entry.Sequence; len(changes) > 0 && changes[0].entry.Sequence == sequence; {
			changes[0].apply(w)
			changes = changes[1:]
		}
		w.Close()
	}
}

// pendingKeys overlays the index with uncommitted changes. Only appends consult it.
type pendingKeys struct {
	list   []pendingKey // by sequence
	first  int          // number of list[0]
	newest map[string]int
	// The first counted changes in list have their field adds, whose sum is growth.
	counted, growth int
}

func (t *pendingKeys) len() int { return len(t.list) }

// add tracks the keys of an appended batch.
func (t *pendingKeys) add(b batch.Batch) {
	if t.newest == nil {
		t.newest = map[string]int{}
	}
	moved := b.IsCarried()
	// The batch was validated on arrival, so this cannot fail.
	_ = keyindex.Each(b, func(m *batch.Meta, e keyindex.Entry) {
		p := pendingKey{key: string(m.Key), entry: e, gone: m.Null, moved: moved, prev: -1}
		if !moved {
			if was, ok := t.newest[p.key]; ok {
				p.prev = was
			}
			t.newest[p.key] = t.first + len(t.list)
		}
		t.list = append(t.list, p)
	})
}

// get returns the newest pending change to a key.
func (t *pendingKeys) get(key []byte) (p *pendingKey, ok bool) {
	i, ok := t.newest[string(key)]
	if !ok {
		return nil, false
	}
	return &t.list[i-t.first], true
}

// commit removes and returns the changes below mark. The result is valid until the next add.
func (t *pendingKeys) commit(mark uint64) []pendingKey {
	n := 0
	for n < len(t.list) && t.list[n].entry.Sequence < mark {
		p := &t.list[n]
		if t.newest[p.key] == t.first+n && !p.moved {
			delete(t.newest, p.key)
		}
		t.growth -= int(p.adds)
		n++
	}
	done := t.list[:n]
	t.list = t.list[n:]
	t.first += n
	t.counted = max(t.counted-n, 0)
	if len(t.list) == 0 {
		t.list = done[:0] // reuse the array
	}
	return done
}

// cut undoes the changes from sequence at onwards, newest first.
func (t *pendingKeys) cut(at uint64) {
	for n := len(t.list) - 1; n >= 0 && t.list[n].entry.Sequence >= at; n-- {
		p := &t.list[n]
		if p.prev >= t.first {
			t.newest[p.key] = p.prev
		} else { // no earlier change is pending, which is always so for a relocated key
			delete(t.newest, p.key)
		}
		t.growth -= int(p.adds)
		t.list[n] = pendingKey{}
		t.list = t.list[:n]
	}
	t.counted = min(t.counted, len(t.list))
}

// maxGrowth bounds the number of keys that the index gains when all changes commit. It is exact after
// [pendingKeys.countGrowth].
func (t *pendingKeys) maxGrowth() int { return t.growth + len(t.list) - t.counted }

// countGrowth finds the changes that add or remove a key. Each takes one lookup in its lifetime, which only a nearly
// full cache has to spend.
func (t *pendingKeys) countGrowth(committed *keyindex.Index) {
	for ; t.counted < len(t.list); t.counted++ {
		p := &t.list[t.counted]
		if p.moved {
			continue
		}
		var existed bool
		if p.prev >= t.first {
			existed = !t.list[p.prev-t.first].gone
		} else {
			_, existed = committed.Get([]byte(p.key))
		}
		p.adds = int8(growthOf(existed, !p.gone))
		t.growth += int(p.adds)
	}
}

// growthOf returns by how much a change of one key raises the number of keys.
func growthOf(existed, exists bool) int {
	switch {
	case exists == existed:
		return 0
	case exists:
		return 1
	}
	return -1
}

// newestKey is a key's latest record, committed or pending.
type newestKey struct {
	keyindex.Entry
	gone    bool
	pending bool
}

// newest returns a key's latest record. A pending tombstone counts as known, so that a response can
// wait for its commit.
func (k *keys) newest(key []byte) (n newestKey, known bool) {
	if p, ok := k.pending.get(key); ok {
		return newestKey{Entry: p.entry, gone: p.gone, pending: true}, true
	}
	if e, ok := k.index.Get(key); ok {
		return newestKey{Entry: e}, true
	}
	return newestKey{}, false
}

// version returns the key's version at the given time and log start. Rebuilding the index does not
// change the result.
func (n *newestKey) version(start LogStart, at int64) uint64 {
	if n.gone || !start.holds(n.Entry) || expiredAt(n.Entry, at) {
		return 0
	}
	return n.Offset + 1
}
