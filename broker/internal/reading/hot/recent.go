// SPDX-License-Identifier: Apache-2.0

package hot

import (
	"container/list"
	"sync"
)

// recentBytes is the size of a [Recent] cache.
const recentBytes = 32 << 20

// Recent is an LRU cache of committed batches, each in the form B that its readers share. The zero
// value is empty.
type Recent[B any] struct {
	mu    sync.Mutex
	at    map[recentKey]*list.Element
	order list.List // holds *recentEntry[B], the newest first
	bytes int
}

type recentKey struct{ opening, sequence uint64 }

type recentEntry[B any] struct {
	key   recentKey
	batch *B
	size  int
}

// Get returns a cached batch, or nil.
func (c *Recent[B]) Get(opening, sequence uint64) *B {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.at[recentKey{opening, sequence}]
	if e == nil {
		return nil
	}
	c.order.MoveToFront(e)
	return e.Value.(*recentEntry[B]).batch
}

// Put caches b, which may grow to size bytes, and returns the batch that the caller should use.
func (c *Recent[B]) Put(opening, sequence uint64, b *B, size int) *B {
	key := recentKey{opening, sequence}
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.at[key]; e != nil {
		return e.Value.(*recentEntry[B]).batch // concurrent readers share one, and index it once
	}
	if size > recentBytes/4 {
		return b // it would evict too many others
	}
	if c.at == nil {
		c.at = map[recentKey]*list.Element{}
	}
	c.at[key] = c.order.PushFront(&recentEntry[B]{key, b, size})
	c.bytes += size
	for c.bytes > recentBytes {
		oldest := c.order.Remove(c.order.Back()).(*recentEntry[B])
		delete(c.at, oldest.key)
		c.bytes -= oldest.size
	}
	return b
}

// memoEntries is how many other keys may be used before a [Memo] forgets one.
const memoEntries = 1 << 12

// Memo remembers small results that took a download, and that a monitor asks for again and again. The
// zero value is empty, and safe for concurrent use.
type Memo[K comparable, V any] struct {
	mu            sync.Mutex
	recent, older map[K]V
}

// Get returns a key's value, if it is remembered.
func (m *Memo[K, V]) Get(key K) (value V, ok bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if value, ok = m.recent[key]; ok {
		return value, true
	}
	if value, ok = m.older[key]; ok {
		m.put(key, value)
	}
	return value, ok
}

// Put sets a key's value.
func (m *Memo[K, V]) Put(key K, value V) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.put(key, value)
}

func (m *Memo[K, V]) put(key K, value V) {
	if m.recent == nil || len(m.recent) >= memoEntries {
		m.older, m.recent = m.recent, map[K]V{}
	}
	m.recent[key] = value
}
