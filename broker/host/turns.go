// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"time"

	"margay.dev/broker/internal/scheduler"
)

// waker asks for a turn of a replica, or of a shard with one copy. It is safe for concurrent use.
type waker struct {
	c    chan struct{}   // holds a value while a turn is wanted
	task *scheduler.Task // schedules a replica's turns; nil in a simulation, which polls instead
}

func newWaker() waker { return waker{c: make(chan struct{}, 1)} }

// signal asks for a turn.
func (w waker) signal() {
	select {
	case w.c <- struct{}{}:
		w.resume()
	default:
	}
}

// resume schedules a step, even if a turn is wanted already.
func (w waker) resume() {
	if w.task != nil {
		w.task.Wake()
	}
}

func (w waker) pending() bool { return len(w.c) > 0 }

// clear undoes signal. A turn calls it before it looks for work, so that work which arrives later
// causes another turn.
func (w waker) clear() {
	select {
	case <-w.c:
	default:
	}
}

// mayBlock announces that the rest of the turn may wait, so that other replicas do not.
func (w waker) mayBlock() {
	if w.task != nil {
		w.task.Detach()
	}
}

// runTurns is the goroutine of a shard with one copy. Keep behavior out of it, because a simulation
// calls the turns directly.
func runTurns(s *Shard) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		runtime.Gosched() // let runnable senders join this round's write and flush
		if ended := s.turn(); ended {
			return
		}
		if s.Busy() { // requests arrived during the write
			continue
		}
		timer.Reset(s.Pause())
		select {
		case <-s.inbox.wake.c:
		case <-timer.C:
		}
	}
}
