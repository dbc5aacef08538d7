// SPDX-License-Identifier: Apache-2.0

// Package order is the state machine of a publish lane. It assigns sequences, interprets responses,
// and decides which batches to retry or fail. It never resends a batch that could then be stored
// twice. It does no I/O.
package order

import (
	"slices"
	"strconv"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Config sets up a Line.
type Config struct {
	// Window is how many batches may be unanswered on the lane.
	Window int
	// NewID returns a non-zero producer id. If it is nil, batches that may have been stored are
	// never resent.
	NewID func() uint64
	// Named is a named producer's id, used instead of NewID. The owner assigns increasing
	// sequences. A later process assumes that all sequences up to the shard's last one are stored,
	// so the line stops at the first batch that fails.
	Named uint64
	// Repeatable means that the owner identifies each batch to the shard, so any may be resent although
	// NewID is nil.
	Repeatable bool
	// Wait returns how long to wait after the n-th failure in a row (n from 1).
	Wait func(n int) time.Duration
	// AnswerWait is how long the shard may take to respond, unless the batch's deadline is sooner.
	// Margin is the extra time allowed for the network.
	AnswerWait, Margin time.Duration
	// Stall, if set, postpones every deadline until that long after the line's last progress.
	Stall time.Duration
	// MaxTransfer is how long a transfer counts as progress, from a batch's first attempt or its
	// predecessor's acknowledgement. Together with Stall, it must not exceed the time for which a shard
	// remembers a producer.
	MaxTransfer time.Duration
}

// Item is one pending batch. The line owns every field but Value.
type Item[T any] struct {
	Value T
	// Deadline is when the batch is abandoned.
	Deadline time.Time
	// ID and Sequence identify the batch to the shard. They are 0 until the first Take, except for
	// a named producer's sequence.
	ID, Sequence uint64
	// Elsewhere is set by the owner if a duplicate may be stored under another producer id or
	// sequence.
	Elsewhere bool
	// Conditions and Probe are set by the owner, as in [wire.Publish].
	Conditions []wire.Condition
	Probe      uint32
	// Independent is set by the owner to the number of records, if the leader must decide each by itself.
	// See [Line.Note].
	Independent int
	// Previous is the sequence of the batch's predecessor when it was last sent.
	Previous uint64
	// Ticket is the correlation id of the latest attempt.
	Ticket uint64
	// Attempt is the number to send with the latest attempt. It is 0 unless [Line.Fence] needs it.
	Attempt uint32

	unfenced  *code.Error // the refusal that made the line ask for a fence, or nil
	passable  bool        // the shard may store its successors without it
	overtaken bool        // the shard has done that, so the batch is only an inquiry, without id and sequence

	verdict verdict // results of the records, if Independent is set

	taken  time.Time   // when its first attempt began
	holds  int         // attempts that are known to have reached the shard
	held   bool        // the latest attempt is one of them
	onWire bool        // written on this connection and awaiting a response
	maybe  bool        // an earlier attempt may have stored it
	last   *code.Error // why it was not stored the last time
}

// Done is a batch with its outcome. A nil Err means that it was stored. The records of an independent batch
// have their own [Item.Outcomes].
type Done[T any] struct {
	Item *Item[T]
	Err  *code.Error
}

// Line orders one publisher's batches for one shard. The zero value is not usable; call New.
type Line[T any] struct {
	cfg     Config
	id      uint64 // producer id
	next    uint64 // next sequence to take
	settled uint64 // last sequence that is stored, as far as the line knows
	first   uint64 // lowest sequence that is known to be stored; 0 for none
	ticket  uint64

	items     []*Item[T] // not done, in order; items[:cursor] were written on this connection
	cursor    int
	owed      []owed // outstanding responses, in sending order
	up        bool
	rewind    bool // a resend is pending; send nothing until all responses have arrived
	renew     bool // the shard does not know the producer: continue under a new id
	strays    bool // a lost connection may still deliver a batch
	failures  int
	notBefore time.Time
	progress  time.Time   // when the oldest batch last advanced
	acked     time.Time   // when the oldest batch was last acknowledged
	broken    *code.Error // why a named producer's line has stopped

	done []Done[T]

	// throttled is how many more batches are sent one at a time after a quota's refusal. Each
	// further refusal would otherwise waste a whole window.
	throttled int
}

// New returns an empty line that is down.
func New[T any](cfg Config) *Line[T] {
	l := &Line[T]{cfg: cfg, next: 1}
	switch {
	case cfg.Named != 0:
		l.id = cfg.Named
	case cfg.NewID != nil:
		l.id = cfg.NewID()
	}
	return l
}

// Push appends a batch.
func (l *Line[T]) Push(it *Item[T]) {
	if l.broken != nil {
		l.finish(it, l.broken)
		return
	}
	it.passable = l.mayBePassed(it)
	l.items = append(l.items, it)
}

// Withdraw removes and returns, in order, the batches that are certainly not stored and for which
// want returns true. Their ids and sequences are cleared, so that another line can take them. A named
// producer's batches are never withdrawn.
func (l *Line[T]) Withdraw(want func(value T) bool) (taken []*Item[T]) {
	for i := l.cursor; i < len(l.items) && l.cfg.Named == 0; {
		it := l.items[i]
		if it.maybe || !want(it.Value) {
			i++
			continue
		}
		l.remove(i)
		it.ID, it.Sequence, it.Previous = 0, 0, 0
		it.Deadline = l.Extended(it.Deadline)
		taken = append(taken, it)
	}
	return taken
}

// Retired returns the producer ID if the shard may forget it: the ID is random, has been used, and
// no batch can still arrive under it. Otherwise it returns 0.
func (l *Line[T]) Retired() uint64 {
	if l.cfg.Named != 0 || l.settled == 0 || l.strays || len(l.items)+len(l.owed) > 0 {
		return 0
	}
	return l.id
}

// Len is the number of batches that are not done.
func (l *Line[T]) Len() int { return len(l.items) }

// Items returns the batches that are not done, in order. The slice is valid until the next call.
func (l *Line[T]) Items() []*Item[T] { return l.items }

// Unwritten is the number of batches that wait to be written on this connection.
func (l *Line[T]) Unwritten() int { return len(l.items) - l.cursor }

// IsUp reports whether the lane has a connection.
func (l *Line[T]) IsUp() bool { return l.up }

// Up records that the lane has a connection. All unfinished batches are written to it, oldest
// first.
func (l *Line[T]) Up() { l.up = true }

// SetWindow replaces [Config.Window].
func (l *Line[T]) SetWindow(n int) { l.cfg.Window = n }

// Ready reports whether the window allows another batch now.
func (l *Line[T]) Ready(now time.Time) bool {
	if l.throttled > 0 && len(l.owed) > 0 {
		return false
	}
	return l.up && !l.rewind && len(l.owed) < l.cfg.Window && !now.Before(l.notBefore)
}

// Take returns the next batch to write, with its id and sequences assigned, and counts it as
// written.
func (l *Line[T]) Take(now time.Time) (*Item[T], bool) {
	if l.cursor == len(l.items) || !l.Ready(now) {
		return nil, false
	}
	it := l.items[l.cursor]
	if !l.number(it) {
		return nil, false
	}
	// Previous skips batches that were abandoned or refused.
	it.Previous = l.settled
	if l.cursor > 0 {
		it.Previous = l.predecessor()
	}
	if it.unfenced != nil {
		it.Attempt++
	}
	if it.taken.IsZero() {
		it.taken = now
	}
	l.ticket++
	it.Ticket, it.onWire = l.ticket, true
	it.held = false
	it.verdict.reopen()
	l.cursor++
	l.owed = append(l.owed, owed{ticket: it.Ticket, deadline: it.Deadline})
	return it, true
}

// number gives a batch its id and sequence. It returns false if the batch must wait for an older one.
func (l *Line[T]) number(it *Item[T]) bool {
	if l.id == 0 || it.overtaken {
		return true
	}
	if it.Sequence == 0 {
		oldest := slices.IndexFunc(l.items[:l.cursor], func(it *Item[T]) bool { return !it.overtaken })
		if oldest >= 0 && l.next-l.items[oldest].Sequence >= maxSpan {
			return false
		}
		it.Sequence = l.next
		l.next++
	}
	it.ID = l.id
	return true
}

// predecessor returns the sequence that the next batch follows, if others were written before it.
func (l *Line[T]) predecessor() uint64 {
	for _, it := range slices.Backward(l.items[:l.cursor]) {
		switch {
		case it.overtaken:
		case it.passable: // a later batch may be acknowledged before this one's response
			return max(it.Sequence, l.settled)
		default:
			return it.Sequence
		}
	}
	return l.settled
}

// Finished returns the batches completed since the last call, in order. The slice is valid until
// the next call of any method.
func (l *Line[T]) Finished() []Done[T] {
	d := l.done
	l.done = l.done[len(l.done):]
	return d
}

// Wake returns the time of the line's next timeout: the end of a pause, a batch's deadline, or an
// overdue response.
func (l *Line[T]) Wake(now time.Time) (at time.Time, ok bool) {
	at, ok = l.due()
	if len(l.items) > 0 && (!ok || l.Extended(l.items[0].Deadline).Before(at)) {
		at, ok = l.Extended(l.items[0].Deadline), true
	}
	if l.up && !l.rewind && l.notBefore.After(now) && (!ok || l.notBefore.Before(at)) {
		at, ok = l.notBefore, true
	}
	return at, ok
}

// Expire fails the batches at the front of the line that are past their deadlines. A batch with an
// earlier deadline than its predecessor waits for that one. why optionally describes the cause.
func (l *Line[T]) Expire(now time.Time, why string) {
	for len(l.items) > 0 && !now.Before(l.Extended(l.items[0].Deadline)) {
		it := l.items[0]
		l.remove(0)
		l.finish(it, expired(it, why))
		l.end(it)
	}
}

// Abort fails all batches.
func (l *Line[T]) Abort(c code.Code, why string) {
	if len(l.items) > 0 {
		defer l.end(l.items[0])
	}
	for _, it := range l.items {
		l.finish(it, giveUp(it, c, why))
	}
	clear(l.items)
	l.items, l.cursor = l.items[:0], 0
}

// end stops a named producer's line after a batch has failed, because its sequence must not be
// skipped.
func (l *Line[T]) end(it *Item[T]) {
	if l.cfg.Named == 0 || l.broken != nil {
		return
	}
	why := "the record of sequence " + strconv.FormatUint(it.Sequence, 10) + " was not stored and cannot be skipped"
	l.broken = code.New(code.Closed, "%s", why)
	l.Abort(code.Closed, why)
}

// Broken returns the error that stopped a named producer's line, or nil.
func (l *Line[T]) Broken() *code.Error { return l.broken }

// expired returns the error for a batch whose deadline has passed.
func expired[T any](it *Item[T], why string) *code.Error {
	text := "the delivery timeout ran out"
	if why != "" {
		text += " (" + why + ")"
	}
	if it.maybe || it.onWire || it.last == nil {
		e := giveUp(it, code.Timeout, text)
		if it.last != nil {
			e = code.New(e.Code, "%s; last error: %w", text, it.last).WithClass(e.Class)
		}
		return e
	}
	// Report the last refusal, which the application can act on. Nothing was stored.
	e := *it.last
	e.Message = text + ": " + e.Message
	if e.Class == code.ClassUnknown {
		e.Class = code.ClassRefused
	}
	return &e
}

// giveUp returns the error for an abandoned batch, of class unknown if it may be stored.
func giveUp[T any](it *Item[T], c code.Code, why string) *code.Error {
	e := code.New(c, "%s", why)
	if it.maybe || it.onWire {
		return e.WithClass(code.ClassUnknown)
	}
	if e.Class == code.ClassUnknown {
		e.Class = code.ClassRefused
	}
	return e
}

func (l *Line[T]) finish(it *Item[T], err *code.Error) {
	it.onWire = false
	l.done = append(l.done, Done[T]{Item: it, Err: err})
}

// remove takes the item at i out of the line.
func (l *Line[T]) remove(i int) {
	l.items = Without(l.items, i)
	if i < l.cursor {
		l.cursor--
	}
}

// Without is like [slices.Delete] for one element, but moves the elements before it. That suits a long queue
// whose elements leave near the front.
func Without[E any](queue []E, i int) []E {
	if len(queue) == 1 {
		return slices.Delete(queue, 0, 1) // keeps the capacity
	}
	copy(queue[1:], queue[:i])
	clear(queue[:1])
	return queue[1:]
}
