// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"context"
	"sync"
)

// Budget bounds memory whose size is known only once it is allocated. A user waits while the budget is
// spent, allocates, and then adds the size. The limit is exceeded by at most one allocation per concurrent user.
type Budget struct {
	mu    sync.Mutex
	left  int
	freed chan struct{} // closed and replaced when left rises above zero
}

// NewBudget returns a budget of the given bytes.
func NewBudget(bytes int) *Budget { return &Budget{left: bytes, freed: make(chan struct{})} }

// Wait returns once a part of the budget is free.
func (b *Budget) Wait(ctx context.Context) error {
	for {
		b.mu.Lock()
		left, freed := b.left, b.freed
		b.mu.Unlock()
		if left > 0 {
			return nil
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// Add spends bytes until release is called, which may happen more than once.
func (b *Budget) Add(bytes int) (release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.left -= bytes
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.left <= 0 && b.left+bytes > 0 {
			close(b.freed)
			b.freed = make(chan struct{})
		}
		b.left += bytes
		bytes = 0
	}
}
