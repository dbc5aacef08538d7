// SPDX-License-Identifier: Apache-2.0

package load

import (
	"context"
	"sync/atomic"
)

// window bounds the messages in flight. Permits are taken and released in groups, without a lock
// and, while some are free, without a wake-up: both matter at a million messages a second.
type window struct {
	size int64
	free atomic.Int64
	wake chan struct{} // capacity 1
}

func newWindow(size int) *window {
	w := &window{size: int64(size), wake: make(chan struct{}, 1)}
	w.free.Store(w.size)
	return w
}

// take waits for a permit and returns up to most permits, or none if ctx ends first.
func (w *window) take(ctx context.Context, most int) int {
	for {
		if n := w.try(most); n > 0 {
			return n
		}
		select {
		case <-w.wake:
		case <-ctx.Done():
			return 0
		}
	}
}

// try takes up to most free permits without waiting.
func (w *window) try(most int) int {
	for {
		free := w.free.Load()
		if free <= 0 {
			return 0
		}
		n := min(free, int64(most))
		if w.free.CompareAndSwap(free, free-n) {
			if free > n {
				w.signal() // another client may be waiting too
			}
			return int(n)
		}
	}
}

// give releases permits. Clients wait only if none is free, so only the first release must wake
// one.
func (w *window) give(n int) {
	if n > 0 && w.free.Add(int64(n)) == int64(n) {
		w.signal()
	}
}

func (w *window) signal() {
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// drain waits until all permits are back, or ctx ends.
func (w *window) drain(ctx context.Context) {
	for left := int(w.size); left > 0; {
		n := w.take(ctx, left)
		if n == 0 {
			return
		}
		left -= n
	}
}

// refill restores all permits after drain.
func (w *window) refill() { w.free.Store(w.size) }

// under returns the number of permits in use.
func (w *window) under() int64 { return w.size - w.free.Load() }
