// SPDX-License-Identifier: Apache-2.0

package client

import (
	"time"

	"margay.dev/wire/wait"
)

const (
	// easeWithin is the longest pause if no reader makes progress, and easeAtMost the longest in
	// any case. A minority of watches may pause the lane for 1/easeShare of the time.
	easeWithin = 20 * time.Millisecond
	easeAtMost = 200 * time.Millisecond
	easeShare  = 10
)

// crowd marks a watch whose buffer is nearly full, so that the lane pauses for its reader. A burst
// can overflow even a fast reader, and catching up hundreds of watches from the log costs far more
// than a pause. A stalled reader causes only one pause. The caller holds l.mu and w.mu.
func (l *watchLane) crowd(w *Watch) {
	if w.crowded || w.slow || w.closed || !w.fold.Crowded() {
		return
	}
	w.crowded = true
	l.waited.Add(1)
	l.crowded = append(l.crowded, w)
}

// ease ends the pause for a watch that has drained enough or was closed. The caller holds mu.
func (w *Watch) ease(gone bool) {
	if w.crowded {
		w.lane.eases.Add(1)
	}
	if !w.crowded && !w.slow || !gone && !w.fold.Eased() {
		return
	}
	w.slow = false
	if w.crowded {
		w.crowded = false
		if w.lane.waited.Add(-1) == 0 {
			wait.Signal(w.lane.eased)
		}
	}
}

// patience returns how long to pause for the crowded watches. The caller holds mu.
func (l *watchLane) patience(now time.Time) time.Duration {
	l.credit = min(l.credit+now.Sub(l.creditAt)/easeShare, easeAtMost)
	l.creditAt = now
	if 2*int(l.waited.Load()) > len(l.watches) {
		return easeAtMost
	}
	return l.credit
}

// relieve pauses while the readers of crowded watches make progress. The caller holds mu, which is
// released during the pause.
func (l *watchLane) relieve() {
	if len(l.crowded) == 0 {
		return
	}
	l.wake()
	begun := time.Now()
	patience := l.patience(begun)
	l.mu.Unlock()
	select {
	case <-l.eased: // left from an earlier pause
	default:
	}
	end := begun.Add(patience)
	timer := time.NewTimer(min(easeWithin, patience))
	for last := l.eases.Load(); l.waited.Load() > 0 && l.ctx.Err() == nil; {
		select {
		case <-l.eased:
			continue
		case <-l.ctx.Done():
			continue
		case <-timer.C:
		}
		now, left := l.eases.Load(), time.Until(end)
		if now == last || left <= 0 {
			break
		}
		last = now
		timer.Reset(min(easeWithin, left))
	}
	timer.Stop()
	l.mu.Lock()
	if patience < easeAtMost {
		l.credit -= min(time.Since(begun), l.credit)
	}
	for i, w := range l.crowded {
		w.mu.Lock()
		if w.crowded {
			w.crowded, w.slow = false, true
			l.waited.Add(-1)
		}
		w.mu.Unlock()
		l.crowded[i] = nil
	}
	l.crowded = l.crowded[:0]
}
