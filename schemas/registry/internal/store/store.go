// SPDX-License-Identifier: Apache-2.0

// Package store keeps the registry's state in its system cache, and mirrors the namespaces that are in use.
//
// A namespace has a head key, and one key for each [state.Entry], named by its sequence. There is no primary:
//
//  1. A change is one batch. It rewrites the head, on the condition that the head is unchanged.
//  2. An entry that replaces another gets a new key. The keys after a mirror's sequence are therefore exactly what
//     the mirror lacks, and a removal leaves a tombstone among them.
//  3. A read first compares the head with the mirror's, and lists those keys if they differ.
//  4. If the head has changed and so has the leader's term, the log may have been rolled back. The mirror then loads
//     the namespace again, as it does if it has missed a tombstone.
//
// If the mirrors exceed their budget, the least recently used omit their schemas' texts, which are then read one by
// one. A mirror is dropped only if that is not enough, because its next request must load the whole namespace.
package store

import (
	"container/list"
	"context"
	"sync"

	"margay.dev/schemas/registry/internal/state"
)

// mirrorOverhead is counted for each mirror, so that empty ones are bounded too.
const mirrorOverhead = 4 << 10

// Store holds the mirrors. It is safe for concurrent use.
type Store struct {
	cache  Cache
	budget int64

	life    context.Context //nolint:containedctx // bounds the rounds, which outlive the requests that start them
	end     context.CancelFunc
	running sync.WaitGroup

	trimming sync.Mutex // held by the goroutine that runs trim

	mu      sync.Mutex // also guards the mirrors' fields; it is never held during I/O or a decision
	mirrors map[string]*Mirror
	recent  list.List // of *Mirror, most recently used first
	bytes   int64     // size of all mirrors
	texts   recentTexts
}

// New returns a store with a budget in bytes. The caller must close it.
func New(cache Cache, budget int64) *Store {
	s := &Store{cache: cache, budget: budget, mirrors: map[string]*Mirror{}}
	s.texts = recentTexts{budget: budget / 4, byText: map[*state.Omitted]*list.Element{}}
	s.life, s.end = context.WithCancel(context.Background())
	return s
}

// Close ends all reads of the cache, and waits for them.
func (s *Store) Close() {
	s.mu.Lock()
	s.end() // under the lock, so that no round starts afterwards
	s.mu.Unlock()
	s.running.Wait()
}

// Bytes returns the size of all mirrors, and of the omitted texts that have been read again.
func (s *Store) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes + s.texts.bytes
}

// Mirror returns the mirror of "TENANT/NAMESPACE", for the duration of one request.
func (s *Store) Mirror(namespace string) *Mirror {
	defer s.trim()
	s.mu.Lock()
	defer s.mu.Unlock()
	m := s.mirrors[namespace]
	if m == nil {
		m = &Mirror{store: s, namespace: namespace, writing: make(chan struct{}, 1)}
		m.position = s.recent.PushFront(m)
		s.mirrors[namespace] = m
		s.resize(m, mirrorOverhead)
	}
	s.recent.MoveToFront(m.position)
	return m
}

// resize records a mirror's size. The caller holds mu. A dropped mirror still serves the requests that have it,
// which is safe because every write is conditional.
func (s *Store) resize(m *Mirror, size int64) {
	if s.mirrors[m.namespace] != m {
		return
	}
	s.bytes += size - m.size
	m.size = size
}

// trim brings the store within its budget. The caller does not hold mu.
func (s *Store) trim() {
	if !s.trimming.TryLock() { // the next request repeats the check
		return
	}
	defer s.trimming.Unlock()
	for m, whole := s.nextToShrink(); m != nil; m, whole = s.nextToShrink() {
		if !m.replaceState(whole, whole.WithoutTexts(m.namespace)) {
			return // a busy writer could keep this loop running
		}
	}
}

// nextToShrink returns the mirror that should omit its texts, and its state. If none can, it drops mirrors instead.
func (s *Store) nextToShrink() (*Mirror, *state.State) {
	s.mu.Lock()
	defer s.mu.Unlock()
	excess := func() bool { return s.bytes+s.texts.bytes > s.budget }
	for at := s.recent.Back(); at != nil && excess(); at = at.Prev() {
		// Omitting visits every schema, so it must not be repeated for each new text.
		if m := at.Value.(*Mirror); m.current != nil && m.current.TextBytes() > m.size/8 {
			return m, m.current.State
		}
	}
	for excess() && s.recent.Len() > 1 {
		oldest := s.recent.Remove(s.recent.Back()).(*Mirror)
		delete(s.mirrors, oldest.namespace)
		s.bytes -= oldest.size
	}
	return nil, nil
}
