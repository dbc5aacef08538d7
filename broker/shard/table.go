// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"cmp"
	"maps"
	"slices"
)

// table is a map whose uncommitted changes can be rolled back. Appends see the newest value and
// readers the committed one. It is an interface so that the packages that use a [Core] do not compile the
// methods of each table again.
type table[K cmp.Ordered, V any] interface {
	// len counts the keys, including those whose removal is pending.
	len() int
	// newest returns a key's latest version. That includes a pending removal, so that a response can
	// wait for its commit.
	newest(key K) (v version[V], known bool)
	// get returns a key's latest version, or false if the key is absent or removed.
	get(key K) (v version[V], ok bool)
	// put records that the batch at sequence sets a key.
	put(sequence uint64, key K, value V)
	// remove records that the batch at sequence removes an existing key.
	remove(sequence uint64, key K, was V)
	// commit discards the versions that are superseded below mark.
	commit(mark uint64)
	// cut rolls back the changes from sequence at onwards.
	cut(at uint64)
	// keys lists the keys in order.
	keys() []K
	// committed returns a key's committed value.
	committed(key K, mark uint64) (value V, ok bool)
	// versions returns each key's versions, and uncommitted the pending changes. The caller must not modify them.
	versions() map[K][]version[V]
	uncommitted() []change[K]
}

// versionedMap implements [table].
type versionedMap[K cmp.Ordered, V any] struct {
	rows    map[K][]version[V] // ascending by sequence, never empty; the first is the newest committed, if there is one
	pending []change[K]        // uncommitted versions, in order
}

// version is the value that one batch gave to a key.
type version[V any] struct {
	sequence uint64 // sequence of the batch
	value    V
	gone     bool // the batch removed the key
}

type change[K cmp.Ordered] struct {
	sequence uint64
	key      K
}

func newTable[K cmp.Ordered, V any]() table[K, V] {
	return &versionedMap[K, V]{rows: map[K][]version[V]{}}
}

func (t *versionedMap[K, V]) versions() map[K][]version[V] { return t.rows }

func (t *versionedMap[K, V]) uncommitted() []change[K] { return t.pending }

func (t *versionedMap[K, V]) len() int { return len(t.rows) }

func (t *versionedMap[K, V]) newest(key K) (v version[V], known bool) {
	row := t.rows[key]
	if len(row) == 0 {
		return version[V]{}, false
	}
	return row[len(row)-1], true
}

func (t *versionedMap[K, V]) get(key K) (v version[V], ok bool) {
	v, known := t.newest(key)
	return v, known && !v.gone
}

func (t *versionedMap[K, V]) put(sequence uint64, key K, value V) {
	t.add(key, version[V]{sequence: sequence, value: value})
}

func (t *versionedMap[K, V]) remove(sequence uint64, key K, was V) {
	t.add(key, version[V]{sequence: sequence, value: was, gone: true})
}

func (t *versionedMap[K, V]) add(key K, v version[V]) {
	t.rows[key] = append(t.rows[key], v)
	t.pending = append(t.pending, change[K]{v.sequence, key})
}

func (t *versionedMap[K, V]) commit(mark uint64) {
	n := 0
	for n < len(t.pending) && t.pending[n].sequence < mark {
		key := t.pending[n].key
		n++
		row := t.rows[key]
		for len(row) > 1 && row[1].sequence < mark {
			row = row[1:]
		}
		t.settle(key, row)
	}
	t.pending = slices.Delete(t.pending, 0, n)
}

func (t *versionedMap[K, V]) cut(at uint64) {
	n := len(t.pending)
	for n > 0 && t.pending[n-1].sequence >= at {
		n--
		key := t.pending[n].key
		if row := t.rows[key]; len(row) > 0 {
			t.settle(key, row[:len(row)-1])
		}
	}
	t.pending = t.pending[:n]
}

// settle stores a row, or deletes it if it is empty or holds only a removal, which must be
// committed.
func (t *versionedMap[K, V]) settle(key K, row []version[V]) {
	if len(row) == 0 || (len(row) == 1 && row[0].gone) {
		delete(t.rows, key)
		return
	}
	t.rows[key] = row
}

func (t *versionedMap[K, V]) keys() []K { return slices.Sorted(maps.Keys(t.rows)) }

func (t *versionedMap[K, V]) committed(key K, mark uint64) (value V, ok bool) {
	for _, v := range slices.Backward(t.rows[key]) {
		if v.sequence < mark {
			return v.value, !v.gone
		}
	}
	return value, false
}
