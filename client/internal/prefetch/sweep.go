// SPDX-License-Identifier: Apache-2.0

package prefetch

import "time"

// surplusWait is how long messages beyond MaxInFlight stay buffered before they are released.
const surplusWait = 100 * time.Millisecond

// Sweep does the work that no event triggers. It returns when to call it again, unless [Shell.WakeSweep] asks for
// that earlier.
func (b *Buffer) Sweep(now time.Time) time.Time {
	b.tellCapacity() // the sweep may release messages, forget expired ones, and end a turn
	at := b.releaseOld(now)
	at = sooner(at, b.decayStartWindow(now))
	at = sooner(at, b.endLateTurn(now))
	at = sooner(at, b.releaseUnwanted(now))
	return sooner(at, b.advanceIsolation(now, b.running.prune(now)))
}

// releaseOld releases buffered messages shortly before their claims expire, since an expiry could count as a failed
// attempt. If the application has stopped reading, it also pauses deliveries. It returns when to call it again.
func (b *Buffer) releaseOld(now time.Time) time.Time {
	maxAge := b.ackWait / 4 * 3
	surplus := b.hasSurplus()
	if surplus {
		maxAge = min(maxAge, surplusWait)
	}
	if old := b.queue.drop(func(d *delivery) bool { return now.Sub(d.at) > maxAge }); old != nil {
		b.release(old...)
		if !surplus {
			b.narrow(old)
		}
		// A reader that waits for a broker's response has not stopped reading.
		if now.Sub(b.read) >= maxAge && b.starts.readers == 0 && !b.unread {
			b.unread = true
			b.release(b.queue.empty()...)
		}
		b.wakeWriters()
	}
	at := now.Add(max(maxAge, time.Millisecond)) // the earliest that a new delivery can be due
	for _, d := range b.queue.deliveries {
		at = sooner(at, d.at.Add(maxAge+1))
	}
	return at
}

// hasSurplus reports whether the brokers of a cluster may together have delivered more than MaxInFlight messages.
func (b *Buffer) hasSurplus() bool {
	return b.out >= b.cfg.MaxInFlight && b.queue.len() > 0 && b.shell.Clustered()
}
