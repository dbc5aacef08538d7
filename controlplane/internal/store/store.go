// SPDX-License-Identifier: Apache-2.0

// Package store implements the catalog on top of a [Backend], which only loads and writes rows.
//
// A Store keeps the whole catalog in memory. A change takes three steps:
//
//  1. Load the rows that other instances have written since the last load.
//  2. Compute the new rows from the in-memory [State].
//  3. Write them, on the condition that the catalog's head has not moved. If it has, start again.
//
// Commits therefore form one chain, and a reader that follows versions cannot skip one. No database
// lock is held between the steps, so a frozen instance neither blocks the others nor overwrites
// their work when it resumes.
package store

import (
	"context"
	"crypto/cipher"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// Head identifies one state of the catalog.
type Head = brokerapi.Head

// Row is a JSON document under a kind and a key. In a commit, a nil Value deletes the row.
type Row struct {
	Kind, Key string
	Value     []byte
}

// ErrStale is returned by [Backend.Commit] if another instance committed first.
var ErrStale = errors.New("another instance changed the catalog first")

// Backend is durable storage for rows. A Store makes one call at a time.
type Backend interface {
	// Load returns the rows written after since, from one consistent state. If since is zero or has
	// no row of [KindCommit], Load returns all rows and sets full.
	Load(ctx context.Context, since Head) (rows []Row, full bool, err error)
	// Commit atomically writes rows and moves the head from base to next. If the head is not base,
	// it returns [ErrStale]. If the outcome is unknown, its error wraps catalog.ErrUncertain.
	Commit(ctx context.Context, base, next Head, rows []Row) error
	Close() error
}

// Options configure a [Store]. The zero value is valid.
type Options struct {
	// Shared must be set if other processes write to the backend.
	Shared bool
	// Seal, if set, encrypts the seeds of signing keys. It must generate its own nonces.
	Seal cipher.AEAD
	Wall func() time.Time
	// NewestFormat lets a test store a version above [control.NewestFormat].
	NewestFormat control.Format
}

func (o Options) newState() *State {
	st := newState(o.Seal)
	st.readable.Max = max(st.readable.Max, o.NewestFormat)
	return st
}

// Store is a catalog. It is safe for concurrent use.
type Store struct {
	realNames atomic.Pointer[sync.Map] // copy of state's realNames pointer

	backend   Backend
	options   Options
	conflicts atomic.Uint64
	frozen    atomic.Bool // see [Store.Freeze]
	lastWrite atomic.Pointer[error]
	creations creationQueue
	summary   atomic.Pointer[summary] // latest result of [Store.Summary]

	// turn is held while the backend is in use. Its holder may read state without mu.
	turn chan struct{}
	// calls counts the calls of the backend that have started. current is the number of the latest
	// one if it left the state up to date, and zero otherwise; turn guards it.
	calls   atomic.Uint64
	current uint64

	mu      sync.RWMutex
	state   *State
	changed chan struct{} // closed and replaced on every change
	closed  bool
}

var _ catalog.Store = (*Store)(nil)

// Open loads the catalog. It takes ownership of the backend, also if it fails.
func Open(ctx context.Context, b Backend, o Options) (*Store, error) {
	if o.Wall == nil {
		o.Wall = time.Now
	}
	s := &Store{
		backend: b, options: o, turn: make(chan struct{}, 1), state: o.newState(), changed: make(chan struct{}),
	}
	if err := s.load(ctx); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return s, nil
}

// Close closes the backend and wakes all waiters with catalog.ErrClosed.
func (s *Store) Close() error {
	s.turn <- struct{}{}
	defer s.release()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	close(s.changed)
	return s.backend.Close()
}

// Conflicts returns the number of commits that were rejected because another came first.
func (s *Store) Conflicts() uint64 { return s.conflicts.Load() }

// CheckWrites returns an error if commits are failing. If the latest one failed, it tries another.
func (s *Store) CheckWrites(ctx context.Context) error {
	if err := s.lastWrite.Load(); err == nil || *err == nil || errors.Is(*err, ErrStale) {
		return nil
	}
	return s.Transact(ctx, func(tx *Tx) error {
		tx.PutMeta(tx.Meta)
		return nil
	})
}

// Changed returns a channel that is closed at the next change. Call it before reading the state.
func (s *Store) Changed() <-chan struct{} {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.changed
}

// Cached calls f with the state as last loaded. f must not modify or retain it, or call the Store.
func (s *Store) Cached(f func(*State)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	f(s.state)
}

// Head returns the head as last loaded.
func (s *Store) Head() (h Head) {
	s.Cached(func(st *State) { h = st.Head })
	return h
}

// Shared reports whether other instances can commit, so that [Store.Refresh] needs a query.
func (s *Store) Shared() bool { return s.options.Shared }

// Refresh loads what other instances have committed.
func (s *Store) Refresh(ctx context.Context) error {
	if !s.options.Shared {
		return s.usable(ctx)
	}
	began := s.calls.Load()
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	return s.catchUp(ctx, began)
}

// View is like [Store.Cached], but the state includes every commit made before the call.
func (s *Store) View(ctx context.Context, f func(*State) error) error {
	err := s.Refresh(ctx)
	if err == nil {
		s.Cached(func(st *State) { err = f(st) })
	}
	return err
}

// Transact calls f and commits what it wrote, if anything. If another instance commits first, f is
// called again with the newer state.
func (s *Store) Transact(ctx context.Context, f func(*Tx) error) error {
	began, intent := s.calls.Load(), IntentOf(ctx)
	if err := s.acquire(ctx); err != nil {
		return err
	}
	defer s.release()
	if s.frozen.Load() {
		return fmt.Errorf("catalog: %w", catalog.ErrClosed)
	}
	for {
		if err := s.catchUp(ctx, began); err != nil {
			return err
		}
		tx := newTx(s.state, s.options.Wall())
		if err := f(tx); err != nil || len(tx.writes) == 0 {
			return err
		}
		if intent != nil {
			if err := tx.checkReadOnly(); err != nil {
				return err
			}
		}
		if intent != nil && !intent.Recorded.Load() {
			tx.Audit(tx.withChangedSettings(intent.Entry))
		}
		rows, err := tx.rows()
		if err != nil {
			return err
		}
		err = s.synchronize(func() error {
			err := s.backend.Commit(ctx, s.state.Head, tx.next, rows)
			if s.lastWrite.Store(&err); err != nil {
				return err
			}
			return s.apply(rows, false)
		})
		if err == nil && intent != nil {
			intent.Recorded.Store(true)
		}
		if !errors.Is(err, ErrStale) {
			return err
		}
		s.conflicts.Add(1)
	}
}

func (s *Store) usable(ctx context.Context) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if s.closed {
		return fmt.Errorf("catalog: %w", catalog.ErrClosed)
	}
	return ctx.Err()
}

// turnWait bounds the wait behind other requests to a shared backend, which may be frozen.
const turnWait = 3 * time.Second

func (s *Store) acquire(ctx context.Context) error {
	var late <-chan time.Time
	if s.options.Shared {
		late = time.After(turnWait)
	}
	select {
	case s.turn <- struct{}{}:
	case <-late:
		return fmt.Errorf("%w: earlier requests have not finished after %v", catalog.ErrUnavailable, turnWait)
	case <-ctx.Done():
		return ctx.Err()
	}
	err := s.usable(ctx)
	if err != nil {
		s.release()
	}
	return err
}

func (s *Store) release() { <-s.turn }

// catchUp loads the latest commits, unless a load or a commit that started after the given call has
// done so. Requests that wait for their turn together thus share one round trip.
func (s *Store) catchUp(ctx context.Context, call uint64) error {
	if s.current > call {
		return nil
	}
	return s.synchronize(func() error { return s.load(ctx) })
}

// synchronize runs a call of the backend that leaves the state up to date if it succeeds.
func (s *Store) synchronize(call func() error) error {
	s.current = s.calls.Add(1)
	err := call()
	if err != nil {
		s.current = 0
	}
	return err
}

func (s *Store) load(ctx context.Context) error {
	rows, full, err := s.backend.Load(ctx, s.state.Head)
	if err != nil || (len(rows) == 0 && (!full || s.state.Head == Head{})) {
		return err
	}
	return s.apply(rows, full)
}

func (s *Store) apply(rows []Row, full bool) error {
	st := s.state
	if full {
		st = s.options.newState()
	}
	update, err := st.decode(rows)
	if err != nil {
		return err
	}
	if full { // no reader has the new state yet
		update()
		if cluster := s.state.Meta.Cluster; cluster != "" {
			if err := st.CheckCluster(cluster); err != nil {
				return err // its keys must not get this cluster's tokens
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !full {
		update()
	}
	s.state = st
	s.realNames.Store(st.realNames)
	close(s.changed)
	s.changed = make(chan struct{})
	return nil
}
