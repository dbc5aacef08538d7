// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

const (
	// joinPatience is how long Consume first waits for one broker of a cluster. The consumer starts
	// without a broker that takes longer, and joins its shards in the background.
	joinPatience = 3 * time.Second
	// maxDoublings must leave time for several slow handshakes in sequence.
	maxDoublings = 3
)

// growingPatience bounds the attempts at one step of a consumer. The bound doubles after each timeout,
// because each attempt opens a new lane, which over TLS needs a handshake of its own.
// The zero value is ready for concurrent use.
type growingPatience struct{ doublings atomic.Int32 }

// attempt returns the context of the next attempt. The caller must call done after the attempt.
func (p *growingPatience) attempt(ctx context.Context) (_ context.Context, done func()) {
	n := p.doublings.Load()
	ctx, cancel := context.WithTimeout(ctx, joinPatience<<n)
	return ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			p.doublings.CompareAndSwap(n, min(n+1, maxDoublings))
		}
		cancel()
	}
}
