// SPDX-License-Identifier: Apache-2.0

package settle

import (
	"slices"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// maxFailures bounds the exponent of the wait, not the number of attempts. A settlement is retried
// as long as its consumer lives.
const maxFailures = 16

// Book holds a consumer's unconfirmed settlements. Create one with New.
type Book struct {
	window   int
	wait     func(n int) time.Duration
	ticket   uint64
	lines    map[uint32]*line
	pending  int // tokens
	finished []*Flight
	free     [][]indexed
}

// keepFree is how many token lists are kept for other frames.
const keepFree = 8

// New returns an empty book. Window is how many frames of a shard may be unanswered; wait is the
// pause after the n-th refusal in a row, n from 1.
func New(window int, wait func(n int) time.Duration) *Book {
	return &Book{window: window, wait: wait, lines: map[uint32]*line{}}
}

// Pending returns the number of tokens that await a result.
func (b *Book) Pending() int { return b.pending }

func (b *Book) line(shard uint32) *line {
	l := b.lines[shard]
	if l == nil {
		l = &line{}
		b.lines[shard] = l
	}
	return l
}

// Add queues a token, and returns the flight and index that will hold its result.
func (b *Book) Add(c Claims, t Token) (*Flight, uint32) {
	l := b.line(c.Shard)
	if f := l.open; f != nil && (f.Claims != c || f.full()) {
		l.waiting, l.open = append(l.waiting, f), nil
	}
	if l.open == nil {
		l.open = &Flight{Claims: c, Done: make(chan struct{})}
		if n := len(b.free); n > 0 {
			l.open.tokens, b.free = b.free[n-1], b.free[:n-1]
		}
	}
	b.pending++
	return l.open, l.open.add(t)
}

// Up records that a new lane serves the shard.
func (b *Book) Up(shard uint32) {
	l := b.line(shard)
	l.again()
	if l.open != nil {
		l.waiting, l.open = append(l.waiting, l.open), nil
	}
	for _, f := range l.waiting {
		f.old = true
	}
	l.up, l.old = true, len(l.waiting) // every pending frame predates the lane
}

// Behind reports whether settlements from before the shard's current lane are unconfirmed. Until
// then, the broker could redeliver their messages.
func (b *Book) Behind(shard uint32) bool {
	l := b.lines[shard]
	return l != nil && l.old > 0
}

// again requeues the frames in flight, which may have been applied.
func (l *line) again() {
	for _, f := range l.sent {
		f.maybe = true
	}
	l.waiting = append(l.sent, l.waiting...)
	l.sent = nil
}

// Down stops sending for a shard. Responses to earlier frames may still arrive.
func (b *Book) Down(shard uint32) {
	if l := b.lines[shard]; l != nil {
		l.up, l.failures, l.notBefore = false, 0, time.Time{}
	}
}

// Ready reports whether a frame of the shard may be written now.
func (b *Book) Ready(shard uint32, now time.Time) bool {
	l := b.lines[shard]
	return l.hasDue(now) && !b.windowFull(l)
}

// windowFull reports whether a shard has too many unanswered frames.
func (b *Book) windowFull(l *line) bool { return len(l.sent) >= b.window }

// hasDue reports whether a frame waits for nothing but the window. l may be nil.
func (l *line) hasDue(now time.Time) bool {
	return l != nil && l.up && (l.open != nil || len(l.waiting) > 0) && !now.Before(l.notBefore)
}

// Wake returns when Ready may become true without an event; zero for never.
func (b *Book) Wake(shard uint32, now time.Time) time.Time {
	l := b.lines[shard]
	if l == nil || !l.up || (l.open == nil && len(l.waiting) == 0) || b.windowFull(l) || !l.notBefore.After(now) {
		return time.Time{}
	}
	return l.notBefore
}

// Take returns the next frame to write, which counts as written.
func (b *Book) Take(shard uint32, now time.Time) *Flight {
	if !b.Ready(shard, now) {
		return nil
	}
	return b.TakeBeyondWindow(shard, now)
}

// TakeBeyondWindow is like [Book.Take], even if the window is full.
func (b *Book) TakeBeyondWindow(shard uint32, now time.Time) *Flight {
	l := b.lines[shard]
	if !l.hasDue(now) {
		return nil
	}
	f := l.open
	if len(l.waiting) > 0 {
		f = l.waiting[0]
		l.waiting = slices.Delete(l.waiting, 0, 1)
	} else {
		l.open = nil
	}
	b.ticket++
	f.Ticket = b.ticket
	l.sent = append(l.sent, f)
	return f
}

// Settled processes a response, and reports whether the ticket was outstanding. A resent frame has
// a new ticket.
func (b *Book) Settled(ticket uint64, failed []wire.SettleFailed) (owed bool, _ *code.Error) {
	f, l := b.onResponse(ticket)
	if f == nil {
		return false, nil
	}
	if err := f.fail(failed); err != nil {
		f.failed = nil
		f.maybe = true
		l.waiting = slices.Insert(l.waiting, 0, f)
		return true, err
	}
	l.failures, l.notBefore = 0, time.Time{}
	b.finish(f)
	return true, nil
}

// Refused processes an error for a whole frame, which is retried unless the error is fatal.
func (b *Book) Refused(ticket uint64, err *code.Error, now time.Time) (owed bool) {
	f, l := b.onResponse(ticket)
	if f == nil {
		return false
	}
	if err.Class == code.ClassFatal {
		e := *err
		if f.maybe {
			e.Class = code.ClassUnknown // this attempt was not applied; an earlier one may have been
		}
		f.err = &e
		b.finish(f)
		return true
	}
	if err.Code == code.ReadOnly {
		f.readOnly.Store(err)
	}
	f.maybe = f.maybe || err.Class == code.ClassUnknown
	l.failures = min(l.failures+1, maxFailures)
	l.notBefore = now.Add(max(err.RetryAfter, 0) + b.wait(l.failures))
	l.waiting = slices.Insert(l.waiting, 0, f)
	return true
}

// onResponse finds the frame with the given ticket and removes it from those in flight.
func (b *Book) onResponse(ticket uint64) (*Flight, *line) {
	for _, l := range b.lines {
		for i, f := range l.sent {
			if f.Ticket == ticket {
				l.sent = slices.Delete(l.sent, i, i+1)
				return f, l
			}
		}
	}
	return nil, nil
}

// Lost records that a shard's lane has ended. Frames in flight are resent unchanged on the next
// lane.
func (b *Book) Lost(shard uint32) {
	l := b.lines[shard]
	if l == nil {
		return
	}
	b.Down(shard)
	l.again()
	if l.idle() {
		delete(b.lines, shard)
	}
}

// Abort fails all settlements, with class unknown if they may have been applied. Add must not be
// called afterwards.
func (b *Book) Abort(c code.Code, why string) {
	for _, l := range b.lines {
		for _, f := range l.sent {
			f.maybe = true
			f.abort(c, why)
			b.finish(f)
		}
		for _, f := range l.waiting {
			f.abort(c, why)
			b.finish(f)
		}
		if l.open != nil {
			l.open.abort(c, why)
			b.finish(l.open)
		}
		*l = line{}
	}
}

func (f *Flight) abort(c code.Code, why string) {
	f.err = code.New(c, "%s%s", why, f.Delay()).WithClass(code.ClassRefused)
	if f.maybe {
		f.err.Class = code.ClassUnknown
	}
}

// finish ends a flight. Its tokens are not needed for its results.
func (b *Book) finish(f *Flight) {
	b.pending -= len(f.tokens)
	if f.old {
		b.lines[f.Shard].old--
	}
	if len(b.free) < keepFree {
		clear(f.tokens)
		b.free = append(b.free, f.tokens[:0])
	}
	f.tokens, f.cut = nil, nil
	b.finished = append(b.finished, f)
}

// Idle reports whether a shard has no pending settlements.
func (b *Book) Idle(shard uint32) bool {
	l := b.lines[shard]
	return l == nil || l.idle()
}

// Flights appends all unfinished flights to into.
func (b *Book) Flights(into []*Flight) []*Flight {
	for _, l := range b.lines {
		into = append(append(into, l.sent...), l.waiting...)
		if l.open != nil {
			into = append(into, l.open)
		}
	}
	return into
}

// Finished returns the flights that ended since the last call. The caller closes their Done.
func (b *Book) Finished() []*Flight {
	f := b.finished
	b.finished = nil
	return f
}
