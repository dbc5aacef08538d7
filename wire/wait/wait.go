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
