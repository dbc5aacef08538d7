// SPDX-License-Identifier: Apache-2.0

package wait

import (
	"context"
	"time"
)

// Backoff yields the pauses between attempts: First, and then twice the previous pause, up to Max.
// It adds no jitter, and is not safe for concurrent use.
type Backoff struct {
	First, Max time.Duration

	previous time.Duration // zero before the first pause
}

// Next returns the next pause.
func (b *Backoff) Next() time.Duration {
	b.previous = Double(b.previous, b.First, b.Max)
	return b.previous
}

// Sleep waits for the next pause, and reports false if ctx ends first.
func (b *Backoff) Sleep(ctx context.Context) bool { return Sleep(ctx, b.Next()) }

// Reset makes First the next pause.
func (b *Backoff) Reset() { b.previous = 0 }

// Double returns twice the previous pause, but at least first and at most limit. It is the step of a
// [Backoff], for a caller that stores the pause itself.
func Double(previous, first, limit time.Duration) time.Duration {
	return min(max(2*previous, first), limit)
}
