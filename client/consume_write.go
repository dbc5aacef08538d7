// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"time"
)

// keepWriteBuffer is the largest write buffer that is reused.
const keepWriteBuffer = 256 << 10

// write sends pending frames until the lane ends.
func (l *consumeLane) write(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var buf []byte
	for {
		var at time.Time
		if buf, at = l.gather(buf[:0], time.Now()); len(buf) > 0 {
			if l.lane.Write(buf) != nil {
				return
			}
			if cap(buf) > keepWriteBuffer {
				buf = nil
			}
			continue
		}
		resetTimer(timer, at)
		select {
		case <-l.wake:
		case <-timer.C:
		case <-l.down:
			return
		case <-ctx.Done():
			return
		}
		if l.overdue(time.Now()) {
			return // Leave went unanswered; closing the lane releases the messages too
		}
	}
}

// gather appends the frames to send now, and returns when to call it again.
func (l *consumeLane) gather(buf []byte, now time.Time) (_ []byte, at time.Time) {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	return l.state.Gather(buf, now)
}

// overdue reports whether the response to Leave is late.
func (l *consumeLane) overdue(now time.Time) bool {
	l.g.mu.Lock()
	defer l.g.mu.Unlock()
	return l.state.Overdue(now)
}
