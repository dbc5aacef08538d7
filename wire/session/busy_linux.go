// SPDX-License-Identifier: Apache-2.0

package session

import (
	"sync/atomic"
	"time"
)

// Sockets that are read busyReads times within busyPeriod are busy for the next busyPeriod.
const (
	busyReads  = 16
	busyPeriod = 10 * time.Millisecond
)

// allSockets covers the UDP and TCP sockets of the process, because the monitor thread is the process's too.
// Each of many connections may be too quiet alone.
var allSockets busyState

// busyState says whether short system calls on non-blocking sockets bypass the Go scheduler. An ordinary
// call after an idle moment wakes the runtime's monitor thread, which then polls every 20 µs and moves the
// processors of slow calls to other threads. Request and response traffic would pay for that on every
// round trip.
//
// The monitor also preempts goroutines, so it must not sleep for long while they run. It sleeps at most
// until the next timer, so the timer that ends the period must be pending whenever busy is set.
type busyState struct {
	busy  atomic.Bool
	reads atomic.Int64              // in the current period; counting stops at busyReads
	since atomic.Pointer[time.Time] // when the current period began, unless busy is set
}

// countRead records a read. Concurrent reads may be miscounted, which only shifts the period.
func (b *busyState) countRead() {
	if b.busy.Load() {
		if b.reads.Load() < busyReads { // spares the processors a contended write for each read
			b.reads.Add(1)
		}
		return
	}
	if since := b.since.Load(); since == nil || time.Since(*since) >= busyPeriod {
		b.since.Store(new(time.Now()))
		b.reads.Store(0)
	}
	if b.reads.Add(1) >= busyReads && b.busy.CompareAndSwap(false, true) {
		b.beginPeriod()
	}
}

func (b *busyState) beginPeriod() {
	b.reads.Store(0)
	time.AfterFunc(busyPeriod, func() {
		if b.reads.Load() >= busyReads {
			b.beginPeriod()
		} else {
			b.busy.Store(false)
		}
	})
}
