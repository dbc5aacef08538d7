// SPDX-License-Identifier: Apache-2.0

package link

import "sync"

// Memo computes one result per key. Its zero value is empty, and it is safe for concurrent use.
type Memo[K comparable, V any] struct {
	mu      sync.Mutex
	results map[K]*result[V]
}

type result[V any] struct {
	get  func() (V, error) // computes once, and repeats the result or the panic
	done chan struct{}     // closed when the first call of get has ended
}

// Get returns a key's result. Concurrent callers share one call of compute.
func (m *Memo[K, V]) Get(key K, compute func() (V, error)) (V, error) {
	r, isNew := m.resultOf(key, compute)
	if isNew {
		defer close(r.done)
	} else {
		<-r.done // compute does I/O, and a wait on the mutex in get would stop a test's virtual time
	}
	return r.get()
}

func (m *Memo[K, V]) resultOf(key K, compute func() (V, error)) (r *result[V], isNew bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r := m.results[key]; r != nil {
		return r, false
	}
	if m.results == nil {
		m.results = map[K]*result[V]{}
	}
	r = &result[V]{get: sync.OnceValues(compute), done: make(chan struct{})}
	m.results[key] = r
	return r, true
}

func (m *Memo[K, V]) forget(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(m.results, key)
}
