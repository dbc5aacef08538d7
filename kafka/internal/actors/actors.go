// SPDX-License-Identifier: Apache-2.0

// Package actors runs one goroutine for each group or transactional id that a coordinator has in memory.
// An actor owns that memory. If it ends, the memory is discarded, and the next event starts a new actor.
package actors

import (
	"context"
	"errors"
	"slices"
	"sync"

	"margay.dev/kafka/internal/groupstore"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

var (
	// ErrFenced ends an actor whose memory is stale. A new one can serve its requests.
	ErrFenced = errors.New("another writer has changed the stored state")
	// ErrUnused ends an actor after [Mailbox.Retire].
	ErrUnused = errors.New("the actor is not in use")
	// ErrBusy refuses an event for a full mailbox.
	ErrBusy = errors.New("too many requests are waiting")
)

// IsFault reports whether an error deserves a warning. It does not if it is part of a normal change of
// the shard's leader or of the stored state, or if ctx has ended.
func IsFault(ctx context.Context, err error) bool {
	expected := []error{ErrUnused, ErrFenced, code.NotLeader, code.Unavailable, code.Opening, code.ShuttingDown, code.ReadOnly}
	return ctx.Err() == nil && !slices.ContainsFunc(expected, func(e error) bool { return errors.Is(err, e) })
}

// Config configures a [Set] of actors of type A, which receive events of type E.
type Config[A, E any] struct {
	// MaxQueued limits the events that [Set.Send] lets wait for one actor.
	MaxQueued int
	// New creates an actor. It must not call the set.
	New func(groupstore.Name, *Mailbox[E]) A
	// Serve runs an actor until ctx ends or it fails, and returns the cause, which is never nil.
	Serve func(ctx context.Context, a A) error
	// Removed, if set, runs before another actor of the same name can start. It must not call the set.
	Removed func(A)
	// Ended runs last on the actor's goroutine, after the waiting requests have failed.
	Ended func(ctx context.Context, a A, cause error)
}

// Set holds the actors of one shard. It is safe for concurrent use.
type Set[A, E any] struct {
	cfg     Config[A, E]
	launch  func(groupstore.Name, *entry[A, E])
	running sync.WaitGroup

	mu     sync.Mutex                       // also guards the queues of the mailboxes
	byName map[groupstore.Name]*entry[A, E] // nil once closed
}

type entry[A, E any] struct {
	actor   A
	mailbox *Mailbox[E]
}

// NewSet returns an empty set whose actors run until ctx ends. The caller must then call [Set.Close].
func NewSet[A, E any](ctx context.Context, cfg Config[A, E]) *Set[A, E] {
	s := &Set[A, E]{cfg: cfg, byName: map[groupstore.Name]*entry[A, E]{}}
	s.launch = func(n groupstore.Name, e *entry[A, E]) { s.running.Go(func() { s.run(ctx, n, e) }) }
	return s
}

// Close refuses further events, and waits until all actors have ended.
func (s *Set[A, E]) Close() {
	s.mu.Lock()
	s.byName = nil
	s.mu.Unlock()
	s.running.Wait()
}

// Start starts an actor, unless it runs already or the set is closed.
func (s *Set[A, E]) Start(n groupstore.Name) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName != nil {
		s.start(n)
	}
}

// Send queues an event for an actor, which it starts if necessary. Events apply in order, so a request
// that its caller has abandoned cannot follow its own retry.
func (s *Set[A, E]) Send(n groupstore.Name, event E) (*Mailbox[E], error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byName == nil {
		return nil, context.Canceled
	}
	m := s.start(n).mailbox
	if len(m.queue) >= s.cfg.MaxQueued {
		return nil, ErrBusy
	}
	m.push(event)
	return m, nil
}

// Has reports whether an actor runs.
func (s *Set[A, E]) Has(n groupstore.Name) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byName[n] != nil
}

// All returns the actors that run.
func (s *Set[A, E]) All() []A {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := make([]A, 0, len(s.byName))
	for _, e := range s.byName {
		all = append(all, e.actor)
	}
	return all
}

// start requires mu.
func (s *Set[A, E]) start(n groupstore.Name) *entry[A, E] {
	if e := s.byName[n]; e != nil {
		return e
	}
	e := &entry[A, E]{}
	e.mailbox = &Mailbox[E]{
		mu: &s.mu, remove: func() { s.remove(n, e) },
		wake: make(chan struct{}, 1), ended: make(chan struct{}),
	}
	e.actor = s.cfg.New(n, e.mailbox)
	s.byName[n] = e
	s.launch(n, e)
	return e
}

// remove requires mu. After a retirement, the name may belong to a successor, which must stay.
func (s *Set[A, E]) remove(n groupstore.Name, e *entry[A, E]) {
	if s.byName[n] != e {
		return
	}
	delete(s.byName, n)
	if s.cfg.Removed != nil {
		s.cfg.Removed(e.actor)
	}
}

func (s *Set[A, E]) run(ctx context.Context, n groupstore.Name, e *entry[A, E]) {
	own, cancel := context.WithCancel(ctx)
	e.mailbox.cause = s.cfg.Serve(own, e.actor)
	cancel()
	s.mu.Lock()
	s.remove(n, e)
	s.mu.Unlock()
	close(e.mailbox.ended)
	s.cfg.Ended(ctx, e.actor, e.mailbox.cause)
}

// Mailbox holds the events that wait for one actor.
type Mailbox[E any] struct {
	mu     *sync.Mutex // the set's; guards queue
	queue  []E
	remove func() // requires mu
	wake   chan struct{}
	ended  chan struct{}
	cause  error // set before ended is closed
}

// Wake returns a channel that receives after an event has been queued.
func (m *Mailbox[E]) Wake() <-chan struct{} { return m.wake }

// Post queues an event of the actor's own goroutines. It is never refused, so the actor must bound them.
func (m *Mailbox[E]) Post(event E) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.push(event)
}

func (m *Mailbox[E]) push(event E) {
	m.queue = append(m.queue, event)
	wait.Signal(m.wake)
}

// Take removes and returns the waiting events.
func (m *Mailbox[E]) Take() []E {
	m.mu.Lock()
	defer m.mu.Unlock()
	events := m.queue
	m.queue = nil
	return events
}

// Retire removes the actor from its set and reports true, unless events are waiting. The actor must then
// end with [ErrUnused].
func (m *Mailbox[E]) Retire() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.queue) > 0 {
		return false
	}
	m.remove()
	return true
}

// Await returns the response to an event in a mailbox. If the actor ends without one, the error is the
// cause. The channel must have a buffer, so that the actor never blocks.
func Await[E, T any](ctx context.Context, m *Mailbox[E], response <-chan T) (none T, _ error) {
	select {
	case r := <-response:
		return r, nil
	case <-ctx.Done():
		return none, ctx.Err()
	case <-m.ended:
		if len(response) > 0 { // it was stored before the actor ended
			return <-response, nil
		}
		return none, m.cause
	}
}
