// SPDX-License-Identifier: Apache-2.0

package host

import (
	"runtime"
	"time"
)

// turnTaker is a [Replica], or a [Shard] with one copy. It does its work in turns, and does not know
// which goroutine runs them. Two turns must not overlap.
type turnTaker interface {
	// Busy reports whether another turn has work.
	Busy() bool
	// Pause returns how long the next turn can wait, unless the wake channel is signaled.
	Pause() time.Duration
}

// runTurns calls turn whenever x has work, until it reports the end. It is the whole goroutine of a
// shard or a replica. Keep behavior out of it, because a simulation calls the turns directly.
func runTurns(x turnTaker, wake <-chan struct{}, turn func() (ended bool)) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		runtime.Gosched() // let runnable senders join this round's write and flush
		if ended := turn(); ended {
			return
		}
		if x.Busy() { // requests arrived during the write
			continue
		}
		timer.Reset(x.Pause())
		select {
		case <-wake:
		case <-timer.C:
		}
	}
}

// clearSignal undoes [signal]. A turn calls it before it looks for work, so that work which arrives
// later causes another turn.
func clearSignal(c <-chan struct{}) {
	select {
	case <-c:
	default:
	}
}
