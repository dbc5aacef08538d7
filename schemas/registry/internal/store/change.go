// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"margay.dev/schemas/registry/internal/state"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// maxPause bounds the random pause after a conflict, which keeps two listeners from colliding again.
const maxPause = 50 * time.Millisecond

// Decide returns the entries that a request adds to a state. It may be called again with a later state.
type Decide func(*state.State) ([]state.Entry, error)

// Change stores a decision. If it returns nil, the last call of decide has taken effect. If the error is not that of
// decide, the change may or may not have been stored.
func (m *Mirror) Change(ctx context.Context, decide Decide) error {
	select {
	case m.writing <- struct{}{}:
		defer func() { <-m.writing }()
	case <-ctx.Done():
		return code.New(code.Overloaded, "too many changes to the namespace are waiting")
	}
	base, err := m.awaitWritable(ctx)
	if err != nil {
		return err
	}
	entries, err := decide(base.State)
	for conflicts := 0; err == nil && len(entries) > 0; {
		c, next, rest := base.Stage(entries)
		var written *snapshot
		written, err = m.write(ctx, base, c, next)
		if err == nil {
			base, entries = written, rest
			continue
		}
		if !errors.Is(err, code.Conflict) {
			return err
		}
		conflicts++
		wait.Sleep(ctx, rand.N(min(time.Duration(conflicts)*2*time.Millisecond, maxPause))) // the next call checks ctx
		base, err = m.awaitWritable(ctx)
		if err != nil {
			return err
		}
		if len(rest) == 0 && base.Has(c) {
			// An earlier attempt was stored. Deciding again would fail a delete as a repetition.
			return nil
		}
		entries, err = decide(base.State)
	}
	return err
}

func (m *Mirror) awaitWritable(ctx context.Context) (*snapshot, error) {
	for {
		s, err := m.catchUp(ctx)
		if err != nil || !s.outdated {
			return s, err
		}
	}
}

func (m *Mirror) write(ctx context.Context, base *snapshot, c state.Change, next *state.State) (*snapshot, error) {
	items, err := encodeChange(m.namespace, base.fence, c)
	if err != nil {
		return nil, err
	}
	fence, err := m.store.cache.Write(ctx, items)
	if err != nil {
		return nil, err
	}
	written := &snapshot{State: next, term: Term{base.term.Log, fence.Generation}, fence: fence}
	defer m.store.trim()
	m.store.mu.Lock()
	defer m.store.mu.Unlock()
	if m.current.Head().Seq < next.Head().Seq { // otherwise a round has already fetched the change
		m.install(written)
	}
	return written, nil
}
