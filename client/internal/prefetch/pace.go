// SPDX-License-Identifier: Apache-2.0

package prefetch

import (
	"math/bits"
	"time"
)

const (
	// A period of a consumer's pace lasts roundTripsPerPeriod, and at least minPeriod. A longer job waits for its
	// own start, which costs it at most an eighth of its time.
	roundTripsPerPeriod = 8
	minPeriod           = 10 * time.Millisecond
	// decayEvery is the least time in which the count of quick jobs halves. It outlasts the pauses between the
	// deliveries of a busy group, each of which would otherwise begin with requests.
	decayEvery = 100 * time.Millisecond
)

// pace counts the quick jobs, which are those that start and end within one period. It reads no clock for a
// settlement: the next call of advance shows whether the period had ended.
type pace struct {
	period  uint32 // number of the current period
	began   time.Time
	settled int       // messages of the current period that are settled
	quick   int       // the most quick jobs that a recent period has had, or was on course for
	decayed time.Time // when quick was last halved
}

// settle records the settlement of a message that was started in the given period.
func (p *pace) settle(period uint32) {
	if period == p.period {
		p.settled++
	}
}

// advance updates the pace for periods of the given length.
func (p *pace) advance(now time.Time, length time.Duration) {
	age := now.Sub(p.began)
	if age < length {
		// The rest of the period is assumed to go alike. Otherwise a window that limits the pace would need a round
		// trip for each doubling. Less than a round trip counts as one, so a single job opens the window only so far.
		elapsed := max(age, length/roundTripsPerPeriod)
		p.quick = max(p.quick, int(time.Duration(p.settled)*length/elapsed))
		return
	}
	if halvings := now.Sub(p.decayed) / max(length, decayEvery); halvings > 0 {
		p.quick >>= min(halvings, bits.UintSize)
		p.decayed = now
	}
	p.period++
	p.began, p.settled = now, 0
}

// periodLength returns the length of a period of the pace.
func (b *Buffer) periodLength() time.Duration {
	return max(min(roundTripsPerPeriod*b.starts.roundTrip, b.ackWait/4), minPeriod)
}

// startWindow returns how many of the consumer's unsettled messages may count as started.
func (b *Buffer) startWindow() int {
	if b.cfg.DeferStarts {
		return min(b.cfg.StartWindow, b.cfg.MaxInFlight)
	}
	window := min(b.cfg.Concurrency, b.cfg.MaxInFlight)
	if most := b.starts.mostHeld; most > window {
		// The application collects batches, and would otherwise wait a round trip for each message.
		window = 2 * most
	}
	return min(window+2*b.starts.pace.quick, b.cfg.MaxInFlight)
}

// startWindow returns the lane's part of the start window.
func (l *Lane) startWindow() int {
	window := l.b.startWindow()
	if l.b.cfg.DeferStarts { // the application limits what it passes on
		return window
	}
	return max(l.shareOf(window), 1) // or an idle consumer would wait a round trip for this broker's next job
}

// startWindowDue reports whether the broker should learn of the start window without waiting for another Flow.
func (l *Lane) startWindowDue() bool {
	told, window := l.starts.window, l.startWindow()
	if window == told {
		return false
	}
	// The pace varies, so only a doubling and the two ends of the range are worth a frame.
	atEnd := l.b.startWindow() == l.b.cfg.MaxInFlight || l.b.starts.pace.quick == 0
	return atEnd || window >= 2*told
}

// updatePace ends the period if that is due, and passes the result on.
func (b *Buffer) updatePace(now time.Time) {
	s := &b.starts
	s.pace.advance(now, b.periodLength())
	b.tellStartWindow()
	if s.pace.quick > 0 && !s.decaying {
		s.decaying = true
		b.shell.WakeSweep()
	}
}

// tellStartWindow wakes the writers that have a new start window to send.
func (b *Buffer) tellStartWindow() {
	window := b.startWindow()
	if window == b.starts.window {
		return
	}
	b.starts.window = window
	for _, l := range b.lanes {
		if l.startWindowDue() {
			l.wakeWriter()
		}
	}
}

// decayStartWindow narrows the window while the application takes no messages, because its next ones may be slow
// jobs. It returns when to call it again, or zero.
func (b *Buffer) decayStartWindow(now time.Time) time.Time {
	s := &b.starts
	s.pace.advance(now, b.periodLength())
	b.tellStartWindow()
	s.decaying = s.pace.quick > 0
	if !s.decaying {
		return time.Time{}
	}
	return now.Add(decayEvery)
}
