// SPDX-License-Identifier: Apache-2.0

// Package wait holds the ways in which the goroutines of every module pause and wake each other.
//
// This package is not an API: it changes freely between releases.
package wait

import (
	"context"
	"time"
)

// Sleep waits for d, and reports false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return SleepOrWake(ctx, d, nil) }

// SleepOrWake is like [Sleep], but also returns true as soon as it receives from wake, which may be nil.
func SleepOrWake(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// Signal wakes the receiver of a channel with capacity one. It never blocks, and the signals that arrive
// before the next receive count as one.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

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
