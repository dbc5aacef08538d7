// SPDX-License-Identifier: Apache-2.0

// Package prefetch is the state machine of a queue's consumer. It buffers the brokers' deliveries, decides which
// message the application may start, and produces the frames that each lane must send. It has no locks, goroutines
// or clock, and does no I/O, so the simulator runs it too.
//
// A [Buffer] is one consumer. It has a [Lane] to each broker, which serves some of its [Shard] values. Each message
// that the application receives has a [Claim].
package prefetch

import (
	"cmp"
	"slices"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

const (
	// CloseWait is how long a consumer waits for pending settlements before it leaves or runs a suspect, and then
	// for the response to Leave.
	CloseWait = 2 * time.Second
	// settleWindow is the number of Settle frames that may be in flight per shard. While the window
	// is full, settlements are collected into the next frame.
	settleWindow = 4
	// defaultMaxSettling is the default of [Config.MaxSettling].
	defaultMaxSettling = 4 * wire.MaxSettleTokens
)

// Config sets up a [Buffer].
type Config struct {
	MaxInFlight int   // unsettled messages, including the buffered ones
	Bytes       int64 // size of the buffered messages
	Concurrency int   // messages that the application processes at once
	// DeferStarts leaves the requests for starts to the application. StartWindow is then the fixed start window.
	DeferStarts bool
	StartWindow int
	// Bounded is set if a waiting reader does not show that the application can start more than Concurrency messages.
	Bounded bool
	// DeclineSuspects releases each offered suspect, and calls [Shell.Declined].
	DeclineSuspects bool
	// MaxSettling is the number of unconfirmed settlements at which the application stops receiving messages.
	// Zero selects the default.
	MaxSettling int
	// Backoff returns the pause after the n-th refusal of a settlement in a row, n from 1.
	Backoff func(n int) time.Duration
}

// Shell runs a [Buffer]. Its methods must neither block nor call the Buffer.
type Shell interface {
	// WakeReader asks one waiting reader to call [Buffer.Pull].
	WakeReader()
	// WakeSweep asks for a call of [Buffer.Sweep].
	WakeSweep()
	// Declined reports that a suspect was released because of [Config.DeclineSuspects].
	Declined()
	// Clustered reports whether the shards may have different leaders.
	Clustered() bool
}

// Buffer holds the messages that a consumer has received and its application has not. It is not safe for concurrent
// use, and neither are its lanes, shards and claims.
//
// A message is *started* once its broker would count an attempt for it after a crash, and *prefetched* before
// that. It is *in progress* from [Buffer.Pull] until its settlement, or until its claim expires. Six mechanisms
// act on the buffer:
//
//   - The start window decides which messages become started; see start.go and pace.go.
//   - The byte window limits what the brokers send; see window.go.
//   - Isolation runs a suspect alone; see suspect.go.
//   - Receipts keep claims from expiring on a slow link; see transit.go.
//   - The capacity keeps a throttled group from delivering what would have to wait; see capacity.go and turn.go.
//   - The sweep releases deliveries that have waited too long; see [Buffer.Sweep].
//
// They keep these invariants, of which the first four give Q2:
//
//  1. Pull returns only a started message, unless [Config.DeferStarts] is set.
//  2. The start of a message on demand is requested only for a waiting reader, and after the settlements of the
//     finished messages. A broker that is late with their response is not waited for.
//  3. A suspect is accepted only while no message is in progress. Pull returns no other message until it has ended.
//  4. A message leaves the buffer by Pull, by a release, or because its claim has ended at the broker, as with its
//     lane. A sweep releases it before its claim can expire.
//  5. Pull returns no message whose claim or TTL is known to have ended.
//  6. Pull returns each shard's messages in the order of their delivery.
//  7. The buffer exceeds [Config.Bytes] by at most one frame for each lane.
//  8. Receiving never waits for the application, which may itself be waiting for a response on that lane.
type Buffer struct {
	cfg   Config
	shell Shell
	book  *settle.Book

	shards  []*Shard // by id
	lanes   []*Lane
	ackWait time.Duration // the shortest of the shards

	queue     queue
	running   runningClaims
	out       int // messages that the application has and did not settle
	bytes     byteWindow
	starts    starts
	isolation isolation
	turns     turns

	// unread pauses deliveries until the application reads again, after messages were released because it stopped.
	unread    bool
	read      time.Time // when the application last asked for a message
	draining  bool
	throttled bool        // the latest delivery was from a group with a throttle
	err       *code.Error // why the consumer has ended, or nil
}

// New returns an empty buffer without shards.
func New(cfg Config, shell Shell) *Buffer {
	cfg.MaxSettling = cmp.Or(cfg.MaxSettling, defaultMaxSettling)
	return &Buffer{
		cfg: cfg, shell: shell, book: settle.New(settleWindow, cfg.Backoff),
		bytes: byteWindow{size: min(firstWindow, cfg.Bytes)},
	}
}

// AddShard adds the shard with the next id, counted from 0.
func (b *Buffer) AddShard() *Shard {
	s := &Shard{id: uint32(len(b.shards))}
	b.shards = append(b.shards, s)
	b.wakeWriters() // each lane's share of MaxInFlight has changed
	return s
}

// AckWait returns the shortest ack wait of the shards, or 0 before the first join.
func (b *Buffer) AckWait() time.Duration { return b.ackWait }

func (b *Buffer) updateAckWait() {
	b.ackWait = 0
	for _, s := range b.shards {
		if s.ackWait != 0 && (b.ackWait == 0 || s.ackWait < b.ackWait) {
			b.ackWait = s.ackWait
		}
	}
	b.shell.WakeSweep()
}

// Out returns the number of messages that the application has received and not settled.
func (b *Buffer) Out() int { return b.out }

// Concurrency returns how many messages the application processes at once.
func (b *Buffer) Concurrency() int { return b.cfg.Concurrency }

// SetConcurrency replaces [Config.Concurrency].
func (b *Buffer) SetConcurrency(n int) { b.cfg.Concurrency = n }

// Flights returns the frames of settlements that have no result yet.
func (b *Buffer) Flights() []*settle.Flight { return b.book.Flights(nil) }

// Finished returns the frames of settlements that have ended since the last call. The caller closes their Done.
func (b *Buffer) Finished() []*settle.Flight {
	done := b.book.Finished()
	if len(done) > 0 {
		b.shell.WakeReader()
		b.wakeIsolation()
	}
	return done
}

// Drain releases the buffered messages, and all that arrive later.
func (b *Buffer) Drain() {
	b.draining = true
	b.release(b.queue.empty()...)
	b.wakeWriters()
}

// Draining reports whether [Buffer.Drain] was called.
func (b *Buffer) Draining() bool { return b.draining }

// Fail ends the consumer. Its pending settlements fail with the given text, and its extensions with err. The caller
// must neither pull nor settle a message afterwards.
func (b *Buffer) Fail(err *code.Error, text string) {
	b.err = err
	b.queue.empty()
	b.book.Abort(err.Code, text)
	for _, s := range b.shards {
		for _, x := range s.extensions {
			x.done(err)
		}
		s.extensions = nil
	}
}

// wakeWriters wakes every writer to update its limits.
func (b *Buffer) wakeWriters() {
	b.wakeIsolation()
	for _, l := range b.lanes {
		l.wakeWriter()
	}
}

// enqueue buffers a delivery, or releases it if it cannot be used.
func (b *Buffer) enqueue(d *delivery) {
	if d.shard.lane != d.lane || d.lane.leaving { // the lane is ending, which releases its messages
		return
	}
	if nothingElse := b.adoptClaims(d); nothingElse {
		return
	}
	switch {
	case b.draining || b.unread || b.isolation.suspect != nil:
		b.release(d)
	case d.offer && b.cfg.DeclineSuspects:
		b.release(d)
		b.shell.Declined()
	case d.offer:
		b.beginIsolation(d)
	case d.throttled:
		b.enqueueStartable(d)
	default:
		b.queue.put(d)
		b.announce()
	}
}

// announce wakes those that have work because messages are buffered.
func (b *Buffer) announce() {
	if b.hasSurplus() {
		b.shell.WakeSweep()
	}
	b.shell.WakeReader()
}

// release releases the messages that the application has not received. They are redelivered at
// once, and no attempt is counted.
//
// That includes claims that seem to have ended. They last longer if the broker has stalled, and may
// count as started.
func (b *Buffer) release(ds ...*delivery) {
	for _, d := range ds {
		if d.shard.lane != d.lane {
			continue
		}
		err := d.each(func(deliveryID, offset, _ uint64) {
			b.book.Add(d.claims, settle.Token{HandOut: deliveryID, Offset: offset, Op: wire.SettleRelease})
		})
		if err != nil {
			d.unreadable(err)
		}
		d.lane.wakeWriter()
	}
}

// Pull takes the next message that the application may start, and reports whether there is one. It fills in rec
// and c, which must be a zero Claim that does not move afterwards.
func (b *Buffer) Pull(now time.Time, c *Claim, rec *Record) bool {
	b.read = now
	b.widen(now)
	b.tellCapacity()
	if b.unread {
		b.unread = false
		b.wakeWriters()
	}
	if b.book.Pending() >= b.cfg.MaxSettling {
		return false
	}
	for i := b.front(now); i >= 0; i = b.front(now) {
		d := b.queue.deliveries[i]
		switch {
		case d.left() == 0: // removed only now, so that a narrow window fetches nothing before the application asks
			b.remove(i, now)
		case d.ended(now):
			b.release(d)
			b.remove(i, now)
		case !b.mayTake(d, now):
			return false
		default:
			usable, err := b.take(d, now, c, rec)
			if err != nil {
				d.unreadable(err)
				b.remove(i, now)
			}
			if usable {
				b.noteStart(c, now)
				b.announce() // for another reader
				return true
			}
		}
	}
	return false
}

// take takes the next record of d. It returns false if the application must not receive that one.
func (b *Buffer) take(d *delivery, now time.Time, c *Claim, rec *Record) (usable bool, _ error) {
	if err := b.queue.decode(d, rec); err != nil {
		return false, err
	}
	index := d.taken
	deliveryID := d.first + uint64(index)
	switch {
	case d.skips(index): // the application has it already, or its start was refused
	case d.nextExpired(now):
		// It expired while prefetched. The broker settles it as expired once it is released.
		b.book.Add(d.claims, settle.Token{HandOut: deliveryID, Offset: rec.Offset, Op: wire.SettleRelease})
		d.lane.wakeWriter()
	default:
		usable = true
		rec.Attempt = d.attempt(index)
		rec.AfterFork = d.shard.fork != 0 && rec.Generation >= d.shard.fork
		*c = Claim{from: d, deliveryID: deliveryID, offset: rec.Offset, generation: rec.Generation, expires: d.expires}
		b.out++
		b.running.add(c)
		b.wakeIsolation()
	}
	d.taken++
	return usable, nil
}

// remove removes the delivery at index i, and grants its bytes again.
func (b *Buffer) remove(i int, now time.Time) {
	l := b.queue.deliveries[i].lane
	b.queue.remove(i)
	l.grantBytes(now)
}

// front returns the index of the delivery to take from next, or -1. It passes over whole lanes whose brokers are
// late, so each shard's messages stay in order.
func (b *Buffer) front(now time.Time) int {
	var lateLanes []*Lane
	for i, d := range b.queue.deliveries {
		switch {
		case slices.Contains(lateLanes, d.lane):
		case b.late(d, now):
			lateLanes = append(lateLanes, d.lane)
		default:
			return i
		}
	}
	return -1
}

// sooner returns the earlier of two times, where zero means never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() {
		return b
	}
	if !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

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
