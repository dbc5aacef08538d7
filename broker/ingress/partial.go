// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"
)

// partialBodies keeps partly read publishes from sharing out the broker's budget so that none can
// finish. A body may grow only if all of it fits in the budget that the other partly read bodies
// leave. The body that grew last can therefore always finish.
type partialBodies struct {
	limit int64
	queue chan struct{} // admits new bodies in order, so that small ones cannot starve a large one

	mu    sync.Mutex
	total int64
	freed chan struct{} // closed when total falls; nil if no body waits
}

func newPartialBodies(limit int64) *partialBodies {
	return &partialBodies{limit: limit, queue: make(chan struct{}, 1)}
}

// grow raises the share of a body of size bytes from held to want, waiting if necessary.
func (p *partialBodies) grow(ctx context.Context, held, want, size int64) error {
	if held == 0 {
		select {
		case p.queue <- struct{}{}:
			defer func() { <-p.queue }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	for {
		freed := p.tryGrow(held, want, size)
		if freed == nil {
			return nil
		}
		select {
		case <-freed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// tryGrow returns nil on success, or else a channel that is closed when a retry may succeed.
func (p *partialBodies) tryGrow(held, want, size int64) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.total-held+size <= p.limit {
		p.total += want - held
		return nil
	}
	if p.freed == nil {
		p.freed = make(chan struct{})
	}
	return p.freed
}

// finish returns the share of a body that is complete or abandoned.
func (p *partialBodies) finish(held int64) {
	if held == 0 {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.total -= held
	if p.freed != nil {
		close(p.freed)
		p.freed = nil
	}
}
