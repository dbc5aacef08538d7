// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/order"
	"margay.dev/client/internal/window"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// batchBytes and batchRecords limit the size of a batch.
	batchBytes   = 1 << 20
	batchRecords = 10_000
)

// errLaneEnded means that the lane's publisher was closed or its log deleted.
var errLaneEnded = errors.New("publish lane has ended")

// lane carries one publisher's batches to one shard, in order. Callers add records under mu. One
// goroutine (run) connects and handles timeouts. If the shard has a lane of its own, run also writes, and
// publishStream.read reads the responses. On a [sharedLane], two goroutines do that for all its shards.
//
// A record takes these steps:
//
//  1. [Publisher.accept], on the caller's goroutine: resolve the log to a [route], check the record,
//     charge the client's buffer and choose the lane.
//  2. Add the record to the lane's open batch, a [flight]. A [Future] is a flight and an index in it.
//  3. Seal the batch when it is full, or as soon as the writer may send it. A batch therefore grows only
//     while the [window.Pace] holds it, it waits for a wave, or the lane is down.
//  4. Take it from the [order.Line], which gives it a producer id, a sequence and its predecessor's
//     sequence. The writer then encodes and writes it without holding mu.
//  5. Pass the response to the line. It finishes the batch, or rewinds so that it is resent with
//     its successors. If the connection or the leader is lost, run connects again and resends.
//  6. Complete the flight: release its share of the buffer and wake its futures.
//
// Invariants:
//
//   - The line alone numbers batches and decides whether a resend is safe. It does no I/O.
//   - The shard stores a batch only after the predecessor that it names, and recognizes a resend by
//     its sequence. Pipelining and retries therefore cause no reordering and no duplicates. Batches
//     without a producer id are not resent once they may have been stored.
//   - A batch moves to another shard or log only if it is certainly not stored.
//   - A batch does not finish while it is encoded; see [publishStream.checkOwed] and publishStream.writing.
//   - Every flight completes exactly once: with its result, at its deadline, or when the publisher
//     stops. If it may have been stored, its error has the class [Unknown].
type lane struct {
	p             *Publisher
	r             *route
	shard         uint32
	maxBatchBytes int64         // the size limit of a batch
	wake          chan struct{} // capacity 1
	// refusal is the last retryable error since a batch was stored. Timeouts report it.
	refusal atomic.Pointer[Error]
	// solo is how many more batches the shard sends before it uses a [sharedLane] again.
	solo atomic.Int32
	// probeUntil is when the shard forgets the dedup ids of keys that have left it; nil if unknown.
	probeUntil atomic.Pointer[time.Time]

	mu      sync.Mutex
	line    *bareLine
	open    *flight // being filled; not in line yet
	started bool    // run has been started
	ended   bool    // takes no more records
	awake   bool    // run has been woken and has not looked yet
	paced   bool    // the next batch waits for its pace; run has set a timer, or a response wakes it
	// alarm is when run looks at the lane without being woken; zero for never.
	alarm time.Time
	// unlisted is set if the node has reported the log as gone. run then ends once the lane is idle. The lane
	// itself stays, so that only the response to a record decides what happens to that record.
	unlisted bool
	// fatal is an error that makes further attempts useless and ends the lane.
	fatal *Error
	// fullSince is when a memory cache first refused a batch since one was stored.
	fullSince time.Time
	change    leaderChange // progress of a change of leader, since a batch was last stored
	health    laneHealth
	expiry    expiry
	pace      window.Pace

	// The rest is owned by run.
	backoff backoff.Backoff
	trouble string // why there is no connection; empty when there is one
}

func newLane(p *Publisher, r *route, shard uint32) *lane {
	cfg := order.Config{
		Window: window.Narrow, Wait: p.retryWait,
		AnswerWait: maxResponseWait, Margin: min(responseMargin, p.cfg.deliveryTimeout),
	}
	if !p.cfg.fixedTimeout {
		cfg.Stall = p.cfg.deliveryTimeout
	}
	cfg.MaxTransfer = MaxDeliveryTimeout - cfg.Stall
	switch {
	case p.cfg.producer != 0:
		cfg.Named = p.cfg.producer
	case p.cfg.external:
		cfg.Window, cfg.Repeatable = externalWindow, true
	case !p.cfg.anonymous:
		cfg.NewID = p.c.rng.Uint64
	}
	return &lane{
		p: p, r: r, shard: shard, wake: make(chan struct{}, 1), line: (*bareLine)(order.New[*flight](cfg)),
		maxBatchBytes: cmp.Or(p.cfg.batchBytes, batchBytes),
		backoff:       p.c.backoff(),
	}
}

// wakeWriter starts run, or tells the writer of a new record. The caller holds mu.
func (l *lane) wakeWriter(now time.Time) {
	if !l.health.monitored {
		l.startMonitor()
	}
	if !l.expiry.armed {
		l.armExpiry()
	}
	if !l.started {
		l.started = true
		l.r.running.Add(1)
		l.p.wg.Go(l.run)
		return
	}
	if s := l.sharedStream(); s != nil {
		l.offer(s, now)
		s.shared.noteRecord(now)
		return
	}
	// With nothing in flight, no response will wake run. With only abandoned batches in flight, it
	// may sleep past this record's deadline.
	asleep := (lineOf(l).Outstanding() == 0 || lineOf(l).Len() == 0) && l.open != nil && l.open.count == 1
	if !l.awake && (asleep || !lineOf(l).IsUp() || (!l.paced && lineOf(l).Ready(now))) {
		l.wakeRun()
	}
}

// signal tells the writer of a sealed batch, which the pace may not hold. The caller holds mu.
func (l *lane) signal() {
	if s := l.sharedStream(); s != nil {
		l.offer(s, time.Now())
		return
	}
	l.wakeRun()
}

// wakeRun wakes run. The caller holds mu.
func (l *lane) wakeRun() {
	l.awake = true
	wait.Signal(l.wake)
}

// end makes the lane reject new records. Queued ones are still sent, unless fatal is set.
func (l *lane) end(fatal *Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.ended = true
	if fatal != nil && l.fatal == nil {
		l.fatal = fatal
	}
	l.wakeRun()
}

// flights returns every batch that is not done.
func (l *lane) flights(into []*flight) []*flight {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, it := range lineOf(l).Items() {
		into = append(into, it.Value)
	}
	if l.open != nil {
		into = append(into, l.open)
	}
	return into
}

// unlist makes run release the stream of a deleted log, which the broker would otherwise keep.
func (l *lane) unlist() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.unlisted = true
	l.wakeRun()
}

// run sends the lane's batches until nothing is left and the lane has ended or is unlisted, or until the
// publisher is stopped.
func (l *lane) run() {
	defer l.r.running.Done()
	defer l.p.c.router.WatchDeletion(l.r.info.Log, l.unlist)()
	ctx := l.p.ctx
	var s *publishStream
	defer func() { s.close() }()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		if s.failed() {
			l.lost(s)
			s = nil
		}
		step := l.next(s)
		switch {
		case step.over:
			if step.retire {
				l.retire(s)
			}
			s.close()
			if s = nil; l.exit() {
				return
			}
		case step.leave != nil:
			l.p.c.cfg.logger.Debug("reopening a publish lane", "log", l.r.info.Name, "error", step.leave)
			s.fail(step.leave)
		case step.connect:
			s = l.connect(ctx, step.wakeAt)
		case len(step.items) > 0:
			if err := l.writeOwn(s, step.items); err != nil {
				s.fail(err)
			}
		default:
			resetTimer(timer, step.wakeAt)
			select {
			case <-l.wake:
				if step.gather {
					runtime.Gosched()
				}
			case <-s.broken():
			case <-timer.C:
			case <-ctx.Done():
				l.end(errClosed("the publisher"))
			}
		}
	}
}

// exit ends run, unless batches have arrived since the lane ran empty.
func (l *lane) exit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.forgetStream()
	if l.started = lineOf(l).Len() > 0 || l.open != nil; !l.started {
		l.stopMonitor()
	}
	return !l.started
}

// step is what run does next.
type step struct {
	over    bool
	retire  bool // with over: the lane will not use its producer id again
	connect bool
	gather  bool   // once woken, let the other runnable callers add their batches, so that they share a write
	leave   *Error // why the stream must be replaced
	items   []*item
	wakeAt  time.Time // zero: nothing to do without an event
}

// next decides the next step. The previous step's batches have been written by now.
func (l *lane) next(s *publishStream) step {
	if s != nil {
		s.writing.Lock()
		defer s.writing.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.awake, l.paced = false, false
	if l.sharedStream() == nil {
		lineOf(l).Written(now)
	}
	st := l.plan(s, now)
	if l.sharedStream() != nil && l.alarm.After(now) {
		st.wakeAt = sooner(st.wakeAt, l.alarm) // or the sender would have to wake run for the next batch
	}
	l.alarm = st.wakeAt
	return st
}

// plan is [lane.next] under its locks.
func (l *lane) plan(s *publishStream, now time.Time) step {
	// Only their responses prove that the batches sent to a deleted log were not stored.
	if l.fatal != nil && (!logGone(l.fatal) || lineOf(l).Outstanding() == 0) {
		l.seal()
		lineOf(l).Abort(l.fatal.Code, l.fatal.Message)
	}
	if l.p.ctx.Err() != nil {
		l.ended = true
		l.seal()
		lineOf(l).Abort(code.Closed, "the publisher was closed")
	}
	l.expire(now, l.trouble)
	idle := lineOf(l).Len() == 0 && l.open == nil
	switch {
	case idle && l.ended:
		return step{over: true, retire: true}
	case idle && l.unlisted:
		l.unlisted = false
		return step{over: true}
	case lineOf(l).Overdue(now):
		s.leaveShared() // the shared lane may be what is stuck
		return step{leave: code.New(code.Unavailable, "shard %d: the broker's response is overdue", l.shard)}
	case s.draining() && lineOf(l).Outstanding() == 0:
		return step{leave: code.New(code.Unavailable, "shard %d: the connection is being replaced", l.shard)}
	}
	st := step{connect: s == nil && !idle}
	if l.open != nil {
		st.wakeAt = lineOf(l).Extended(l.open.deadline)
	}
	if at, ok := lineOf(l).Wake(now); ok && (st.wakeAt.IsZero() || at.Before(st.wakeAt)) {
		st.wakeAt = at
	}
	if s == nil || s.draining() || l.fatal != nil {
		return st
	}
	if l.withholds() {
		st.wakeAt = sooner(st.wakeAt, now.Add(withholdPoll))
		return st
	}
	if s.shared != nil {
		l.offer(s, now)
		return st
	}
	st.items = l.take(s, ownTurn, now)
	st.gather = lineOf(l).Outstanding() > l.pace.Limit() // only singles exceed that
	if s.move.blocked {
		st.wakeAt = sooner(st.wakeAt, now.Add(reservePoll))
	}
	if due := l.pace.Due(); l.paced && due.After(now) {
		st.wakeAt = sooner(st.wakeAt, due)
	}
	return st
}

func resetTimer(t *time.Timer, at time.Time) {
	d := time.Hour
	if !at.IsZero() {
		d = max(time.Until(at), 0)
	}
	t.Reset(d)
}
