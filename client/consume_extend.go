// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Extend makes the claim last until d from now, at most 12 hours. If d is zero, the group's ack
// wait applies. [ErrNoLongerOwner] means that the claim has already ended: stop, because another
// consumer may have the message.
func (m *Message) Extend(ctx context.Context, d time.Duration) error {
	if d < 0 || d > batch.MaxAckWait {
		return code.New(code.BadRequest, "extend the claim of %s by %v: want 0 to %v", m.ID(), d, batch.MaxAckWait)
	}
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	result := make(chan *Error, 1)
	x := m.extend(d, false, func(err *Error) { result <- err })
	select {
	case err := <-result:
		return orNil(err)
	case <-ctx.Done():
		if x != nil {
			m.g.mu.Lock()
			x.Withdraw()
			m.g.mu.Unlock()
		}
		return m.g.explain(ended(ctx, Unknown, "extend the claim of %s", m.ID()), m.Shard)
	}
}

// extend returns nil if it refuses the request itself. done receives the result with Consumer.mu held, and must not
// block.
func (m *Message) extend(d time.Duration, auto bool, done func(*Error)) *prefetch.Extension {
	g := m.g
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case m.claim.Op != 0:
		done(code.New(code.NoLongerOwner, "extend the claim of %s: the message is already settled", m.ID()))
	case g.err != nil:
		done(g.err)
	default:
		return g.buffer.Extend(&m.claim, d, auto, time.Now(), done)
	}
	return nil
}
