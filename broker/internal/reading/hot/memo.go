// SPDX-License-Identifier: Apache-2.0

package hot

import "sync"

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
