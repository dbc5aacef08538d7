// SPDX-License-Identifier: Apache-2.0

package store

import (
	"container/list"
	"context"
	"time"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
)

const (
	// patience is how long a read waits for the leader if the mirror has a result to fall back on.
	patience = time.Second
	// roundTimeout allows for loading a full namespace over a slow link.
	roundTimeout = 2 * time.Minute
)

// Mirror is the copy of one namespace. It is safe for concurrent use.
type Mirror struct {
	store     *Store
	namespace string
	writing   chan struct{} // a lock, held during a change; it only saves conflicts

	// The store's mu guards the fields below.
	position *list.Element
	size     int64
	current  *snapshot // nil until the first round has succeeded
	next     *round    // the round that has yet to start, or nil
	busy     bool      // a goroutine runs the rounds
	cutOff   bool      // the leader has not responded since a round failed or was late
}

// snapshot is a state that the cache has had. It is immutable.
type snapshot struct {
	*state.State
	term  Term  // term in which the state is known to have been committed
	fence Fence // fence of the state's head, unless outdated is set
	// outdated is set if the head was overwritten before its fence was read. No write may depend on the snapshot.
	outdated bool
}

// round is one catching up, which all reads share that arrived before its start.
type round struct {
	done   chan struct{} // closed once the fields below are set
	result *snapshot
	err    error
}

// Read returns a state with every change that was acknowledged before the call.
func (m *Mirror) Read(ctx context.Context) (*state.State, error) {
	s, err := m.catchUp(ctx)
	if err != nil {
		return nil, err
	}
	return s.State, nil
}

// ReadKnown is like [Mirror.Read], but if the leader does not respond, it returns the mirror's state provided that
// has accepts it. stale reports that case. The absence of something must never be concluded from such a state.
func (m *Mirror) ReadKnown(ctx context.Context, has func(*state.State) bool) (_ *state.State, stale bool, _ error) {
	m.store.mu.Lock()
	known, cutOff := m.current, m.cutOff
	m.store.mu.Unlock()
	if known == nil || !has(known.State) {
		s, err := m.Read(ctx)
		return s, false, err
	}
	if cutOff {
		m.join() // so that the mirror notices the leader's return
		return known.State, true, nil
	}
	brief, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	s, err := m.Read(brief)
	if err == nil || ctx.Err() != nil {
		return s, false, err
	}
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	m.cutOff = true
	return known.State, true, nil
}

func (m *Mirror) catchUp(ctx context.Context) (*snapshot, error) {
	r := m.join()
	select {
	case <-r.done:
		return r.result, r.err
	case <-ctx.Done():
		return nil, code.New(code.Timeout, "the leader of the registry's cache did not respond in time")
	}
}

// join returns a round that has not started. One in flight may have read the head before the caller's arrival.
func (m *Mirror) join() *round {
	s := m.store
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.life.Err() != nil {
		r := &round{done: make(chan struct{}), err: code.New(code.ShuttingDown, "the registry has stopped")}
		close(r.done)
		return r
	}
	if m.next == nil {
		m.next = &round{done: make(chan struct{})}
	}
	if !m.busy {
		m.busy = true
		s.running.Go(m.runRounds)
	}
	return m.next
}

func (m *Mirror) runRounds() {
	for {
		r, base := m.takeRound()
		if r == nil {
			return
		}
		ctx, cancel := context.WithTimeout(m.store.life, roundTimeout)
		r.result, r.err = fetch(ctx, m.store.cache, m.namespace, base)
		cancel()
		m.endRound(r, base)
		m.store.trim()
		close(r.done)
	}
}

// takeRound returns nil if no read is waiting. The calling goroutine must then end.
func (m *Mirror) takeRound() (r *round, base *snapshot) {
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	r = m.next
	m.next = nil
	m.busy = r != nil
	return r, m.current
}

func (m *Mirror) endRound(r *round, base *snapshot) {
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	m.cutOff = r.err != nil
	if r.err != nil {
		return
	}
	switch now := m.current; {
	case now != base && now.Head().Seq > r.result.Head().Seq: // a concurrent change has installed a later state
	case now != base && now.Head().Seq == r.result.Head().Seq && now.fence == r.result.fence: // trim has replaced it
	default:
		m.install(r.result)
	}
}

// replaceState installs an equal state, unless the mirror has moved on.
func (m *Mirror) replaceState(old, next *state.State) (replaced bool) {
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	if m.current.State != old {
		return false
	}
	s := *m.current
	s.State = next
	m.install(&s)
	return true
}

// install is called with the store's mu held.
func (m *Mirror) install(s *snapshot) {
	m.current = s
	m.store.resize(m, mirrorOverhead+s.MemoryBytes())
}
