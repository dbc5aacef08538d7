// SPDX-License-Identifier: Apache-2.0

// Package window limits the partly filled batches that a publisher has in flight to one broker. A
// batch costs a broker about the same for one record as for fifty. If the broker is busy, records
// therefore collect in the client and share a batch, instead of queueing in the broker.
//
//  1. A shard takes a permit for each such batch. If none is free, the shards wait in FIFO order.
//     They go on as a group, which shares writes and flushes, once several permits are free.
//  2. The limit grows by one for each fast response, and shrinks by one for each slow one. A
//     response is fast if it takes at most about twice the least latency. Distance therefore opens
//     the window, and queueing closes it.
//  3. A permit stops counting once it is overdue, so a stalled shard does not hold up the others.
//  4. If no response has confirmed the least latency for a while, the window returns to its minimum
//     and measures again, because the path may have become longer.
package window

import (
	"slices"
	"sync"
	"time"

	"margay.dev/wire/session"
)

const (
	// The minimum limit is a permit for every second shard, within these bounds.
	minPermits, maxMinPermits = 8, 32
	// slack is the jitter that does not count as queueing.
	slack = time.Millisecond
	// patience is how long a permit counts, in addition to four times the least latency.
	patience = 50 * time.Millisecond
	// remeasure is how long the least latency is kept without a confirmation.
	remeasure = 2 * time.Second
)

// Window is the set of permits for one broker. The zero value is ready, and safe for concurrent use.
type Window struct {
	mu      sync.Mutex
	shares  int
	extra   int       // permits above the minimum
	held    []*permit // the permits that count against the limit, oldest first
	waiting []*Share
	timer   *time.Timer
	armed   bool

	least     time.Duration // latency; zero if unknown
	since     time.Time     // when the measurement of least began
	confirmed time.Time
}

type permit struct {
	taken  time.Time
	ticket uint64 // ticket of the batch that uses the permit
}

// Share is one shard's use of a window.
type Share struct {
	w    *Window
	wake func()

	// Guarded by w.mu.
	queued  bool
	granted *permit // reserved and not yet used
	permits []*permit
}

// Join adds a shard, which must call [Share.Leave]. The window calls wake when it has reserved a
// permit for the waiting shard. wake must not block or call the window.
func (w *Window) Join(wake func()) *Share {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.shares++
	return &Share{w: w, wake: wake}
}

// minimum is the least limit. It leaves several shards per flush, and more than one shard can hold.
func (w *Window) minimum() int { return min(max(w.shares/2, minPermits), maxMinPermits) }

// maxExtra bounds the permits above the minimum by what the shards can use.
func (w *Window) maxExtra() int {
	if w.least >= session.FarRoundTrip {
		return max(Narrow*w.shares, Wide)
	}
	return Narrow * w.shares
}

func (w *Window) limit() int { return w.minimum() + w.extra }

func (w *Window) full() bool { return len(w.held) >= w.limit() }

// reopens reports whether enough permits are free for the waiting shards to go as a group.
func (w *Window) reopens() bool { return len(w.held) <= w.limit()-w.minimum()/2 }

// Reserve reports whether the shard has a permit for its next batch. If so, the caller must call
// [Share.Sent] or [Share.Cancel]. Otherwise the shard waits until it is woken or cancels.
func (s *Share) Reserve(now time.Time) bool {
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case s.granted != nil || s.queued:
	case w.full() || len(w.waiting) > 0:
		s.queued, w.waiting = true, append(w.waiting, s)
		w.advance(now)
	default:
		w.reserve(s, now)
	}
	return s.granted != nil
}

// Sent assigns the reserved permit to the batch with the ticket.
func (s *Share) Sent(ticket uint64) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.granted.ticket = ticket
	s.permits, s.granted = append(s.permits, s.granted), nil
}

// Cancel ends the shard's wait, and frees a permit that it has reserved and not used.
func (s *Share) Cancel(now time.Time) {
	s.w.mu.Lock()
	defer s.w.mu.Unlock()
	s.cancel()
	s.w.advance(now)
}

func (s *Share) cancel() {
	if s.queued {
		s.w.waiting = remove(s.w.waiting, s)
	}
	s.w.held = remove(s.w.held, s.granted)
	s.queued, s.granted = false, nil
}

// Answered frees the permit of the batch with the ticket, if it has one. Only a stored batch adjusts
// the limit, because a refusal takes a shorter path. It does nothing on a nil Share.
func (s *Share) Answered(ticket uint64, stored bool, now time.Time) {
	if s == nil {
		return
	}
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.IndexFunc(s.permits, func(x *permit) bool { return x.ticket == ticket })
	if i < 0 {
		return
	}
	if stored {
		w.adjust(s.permits[i].taken, now)
	}
	w.held, s.permits = remove(w.held, s.permits[i]), slices.Delete(s.permits, i, i+1)
	w.advance(now)
}

// Leave frees all of the shard's permits. Call it once.
func (s *Share) Leave(now time.Time) {
	w := s.w
	w.mu.Lock()
	defer w.mu.Unlock()
	s.cancel()
	for _, x := range s.permits {
		w.held = remove(w.held, x)
	}
	s.permits = nil
	w.advance(now)
	if w.shares--; w.shares == 0 && w.armed {
		w.armed = !w.timer.Stop()
	}
}

// adjust applies rules 2 and 4 to a response.
func (w *Window) adjust(taken, now time.Time) {
	if taken.Before(w.since) {
		return
	}
	latency := max(now.Sub(taken), 1)
	if w.least == 0 || latency < w.least {
		w.least = latency
	}
	if latency <= w.least+w.least/4 {
		w.confirmed = now
	}
	switch {
	case now.Sub(w.confirmed) > remeasure+4*w.least && len(w.waiting) > 0:
		w.extra, w.least, w.since = 0, 0, now
	case latency <= 2*w.least+slack:
		w.extra = min(w.extra+1, w.maxExtra())
	default:
		w.extra = max(w.extra-1, 0)
	}
}

func (w *Window) reserve(s *Share, now time.Time) {
	s.granted = &permit{taken: now}
	w.held = append(w.held, s.granted)
}

// advance passes free and overdue permits to the waiting shards. If some still wait, it sets the timer
// for the next permit to become overdue.
func (w *Window) advance(now time.Time) {
	overdue := patience + 4*w.least
	for open := false; len(w.waiting) > 0; {
		if open = (open && !w.full()) || w.reopens(); open {
			s := w.waiting[0]
			w.waiting[0], w.waiting, s.queued = nil, w.waiting[1:], false
			w.reserve(s, now)
			s.wake()
			continue
		}
		if left := overdue - now.Sub(w.held[0].taken); left > 0 {
			w.arm(left)
			return
		}
		w.held = slices.Delete(w.held, 0, 1)
	}
}

func (w *Window) arm(d time.Duration) {
	if w.armed {
		return
	}
	w.armed, w.timer = true, time.AfterFunc(d, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.armed = false
		w.advance(time.Now())
	})
}

func remove[T comparable](all []T, x T) []T {
	if i := slices.Index(all, x); i >= 0 {
		return slices.Delete(all, i, i+1)
	}
	return all
}
