// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/link"
	"margay.dev/client/internal/prefetch"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// mergeAfter is how long several lanes to one broker are kept before they are merged.
const mergeAfter = 5 * time.Second

// Consumer receives the messages of a group. It rejoins automatically after a lost connection,
// restart or failover, and always reports why it ended. It is safe for concurrent use.
//
//	workers, err := c.Queue("emails").Consume(ctx, "workers")
//	defer workers.Close()
//	for m, err := range workers.Messages(ctx) {
//		if err != nil { return err }
//		if err := send(m.Value); err != nil {
//			m.NackAsync(0, err.Error()) // Close would release it, and count no attempt
//			continue
//		}
//		m.AckAsync()
//	}
//
// Delivery is at least once. After a failure a message is redelivered, to this consumer or another,
// with [Message.Attempt] incremented.
type Consumer struct {
	c     *Client
	q     *Queue
	group string
	log   batch.LogID
	cfg   consumeConfig

	onCache       bool // the log keeps only the newest record of each key
	extendsGroups bool // the log's added shards adopt no groups

	callbacks callbacks

	ctx    context.Context //nolint:containedctx // the lifetime of the consumer, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// ready signals a possible message, kick wakes run, and rest signals a change in messages,
	// settlements or lanes. Each has capacity 1.
	ready, kick, rest chan struct{}
	over              chan struct{} // closed when err is final
	resweep           chan struct{} // wakes sweep
	ending            sync.Once

	attempts   attemptLimit
	lastStatus atomic.Pointer[Status] // nil before the first interruption

	firstJoin link.Attempts
	creation  link.Attempts // bounds attempts to create the group in any shard

	mu       sync.Mutex
	err      *Error
	setUp    bool // [Queue.Consume] has returned
	closing  bool // releasing all messages
	together int  // how many shards are joined at a time
	merge    bool // merge the lanes after mergeAt, once no message is in progress
	mergeAt  time.Time
	shards   []*consumeShard
	lanes    map[*consumeLane]struct{}
	wait     backoff.Backoff // delays rejoining after a connection failure
	buffer   *prefetch.Buffer
	crashing bool     // it is being closed because of a panic
	spare    *Message // the next message, if a pull has found nothing to put in it
	handlers map[*handler]struct{}

	unsettled *Error    // the first failure to settle a message since draining began
	detached  *detached // set if the consumer has no broker; see [hook.DetachedMessage]
}

// consumeShard is a consumer's state in one shard. Consumer.mu guards it.
type consumeShard struct {
	*prefetch.Shard
	damaged bool // the shard last ended as quarantined and has delivered nothing since
	// joinAt is when to join, while there is no lane.
	joinAt  time.Time
	joining bool
	wait    backoff.Backoff
	// mayLackGroup is set for a shard that was added to the log; see [Group.extend].
	mayLackGroup bool
	created      int64 // when a temporary group was created in the shard (us), or 0

	interruptedAt time.Time // time of the latest [ErrInterrupted]
}

// addShard adds the shard with the next id. The caller holds mu, unless the consumer has not started.
func (g *Consumer) addShard(mayLackGroup bool) {
	g.shards = append(g.shards, &consumeShard{Shard: g.buffer.AddShard(), wait: g.wait, joining: g.closing, mayLackGroup: mayLackGroup})
}

// finish wakes the waiters of completed settlements. The caller holds mu.
func (g *Consumer) finish() {
	done := g.buffer.Finished()
	g.noteRefusals(done)
	for _, f := range done {
		close(f.Done)
	}
	if len(done) > 0 {
		wait.Signal(g.rest)
	}
}

// Messages iterates over delivered messages. Iteration ends after an error: the context's error,
// [ErrClosed] after Close or Drain, or the error that ended the consumer. After a break or the end
// of ctx, a new iteration resumes without loss. A message that is not settled is redelivered when
// its claim expires. If the loop's body panics, the attempt counts even if [Consumer.Close] follows.
//
// If damage blocks every shard, the error has [code.Quarantined]. If the application holds unsettled
// messages at that time, the consumer stays open until they are settled.
//
// Keys, values and headers share memory with other messages. They stay valid but must not be
// modified. Copy them before keeping them for long.
func (g *Consumer) Messages(ctx context.Context) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		var current *Message // the message that the loop's body has
		defer func() { g.notePanic(current) }()
		for {
			m, err := g.nextOrDamage(ctx)
			if err != nil {
				yield(nil, err)
				return
			}
			current = m
			more := yield(m, nil)
			current = nil
			if !more {
				return
			}
		}
	}
}

func (g *Consumer) next(ctx context.Context) (*Message, *Error) {
	for {
		if ctx.Err() != nil {
			return nil, g.explain(ended(ctx, Refused, "consume %s", g.q.name))
		}
		now := time.Now()
		m, err := g.pull(now)
		if m != nil || err != nil {
			return m, err
		}
		g.awaitMessage(ctx, now)
	}
}

// pull removes and returns the next buffered message, or nil if there is none.
func (g *Consumer) pull(now time.Time) (*Message, *Error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return nil, g.err
	}
	if g.buffer.Draining() {
		wait.Signal(g.ready) // wake other readers
		return nil, errClosed("the consumer of " + g.q.name)
	}
	if g.spare == nil {
		g.spare = &Message{g: g}
	}
	m := g.spare
	var rec prefetch.Record
	if !g.buffer.Pull(now, &m.claim, &rec) {
		return nil, nil
	}
	g.spare = nil
	m.fill(&rec)
	return m, nil
}

// awaitMessage requests a start if one is needed, and waits until a message may be available. now must
// be the time of the failed pull, or a broker could become late in between, and nothing would wake the reader.
func (g *Consumer) awaitMessage(ctx context.Context, now time.Time) {
	g.mu.Lock()
	recheck := g.buffer.BeginWait(now)
	g.mu.Unlock()
	var due <-chan time.Time
	if !recheck.IsZero() {
		timer := time.NewTimer(time.Until(recheck))
		defer timer.Stop()
		due = timer.C
	}
	select {
	case <-g.ready:
	case <-due:
	case <-g.over:
	case <-ctx.Done():
	}
	g.mu.Lock()
	g.buffer.EndWait()
	g.mu.Unlock()
}

// Group returns the name of the consumer's group.
func (g *Consumer) Group() string { return g.group }

// AckWait returns the group's ack wait as the brokers last reported it. If shards differ, it is the
// shortest.
func (g *Consumer) AckWait() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.buffer.AckWait()
}

// InFlight returns the number of messages that the application has received and not settled.
func (g *Consumer) InFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.buffer.Out()
}

// Flush waits until all earlier settlements are confirmed. It returns the first of their errors, or
// the context's error.
func (g *Consumer) Flush(ctx context.Context) error {
	g.mu.Lock()
	flights := g.buffer.Flights()
	g.mu.Unlock()
	var first *Error
	for _, f := range flights {
		select {
		case <-f.Done:
		case <-ctx.Done():
			return g.explain(ended(ctx, Unknown, "flush the settlements of %s", g.q.name))
		}
		first = cmp.Or(first, f.First())
	}
	return orNil(first.InLog(g.q.name))
}

func (g *Consumer) status(st Status) {
	g.lastStatus.Store(&st)
	if g.cfg.onStatus != nil {
		g.callbacks.notify(func() { g.cfg.onStatus(st) })
	}
}

// newBuffer returns the consumer's state machine.
func (g *Consumer) newBuffer() *prefetch.Buffer {
	return prefetch.New(prefetch.Config{
		MaxInFlight: g.cfg.maxInFlight, Bytes: g.cfg.buffer, Concurrency: g.cfg.concurrency,
		DeferStarts: g.cfg.deferStarts, StartWindow: g.cfg.startWindow, DeclineSuspects: g.cfg.onDeclined != nil,
		Bounded: g.cfg.deferStarts && g.cfg.declared, // a relay reads ahead of its workers
		Backoff: g.c.backoff().After,
	}, consumerShell{g})
}

// consumerShell implements [prefetch.Shell]. Its methods run with Consumer.mu held.
type consumerShell struct{ g *Consumer }

func (s consumerShell) WakeReader()     { wait.Signal(s.g.ready) }
func (s consumerShell) WakeSweep()      { wait.Signal(s.g.resweep) }
func (s consumerShell) Declined()       { s.g.callbacks.notify(s.g.cfg.onDeclined) }
func (s consumerShell) Clustered() bool { return s.g.c.router.Clustered() }

// WakeWriter implements [prefetch.LaneShell].
func (l *consumeLane) WakeWriter() { wait.Signal(l.wake) }

// Unreadable implements [prefetch.LaneShell].
func (l *consumeLane) Unreadable(shard uint32, deliveryID uint64, err error) {
	l.g.c.cfg.logger.Warn("failed to decode messages", "queue", l.g.q.name, "shard", shard, "error", err)
	l.fail(code.New(code.CorruptBatch, "decode messages of shard %d from delivery %d: %w", shard, deliveryID, err))
}

// sweep calls [prefetch.Buffer.Sweep] whenever that is due, until the consumer ends.
func (g *Consumer) sweep() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		g.mu.Lock()
		at := g.buffer.Sweep(time.Now())
		g.mu.Unlock()
		resetTimer(timer, at)
		select {
		case <-timer.C:
		case <-g.resweep:
		case <-g.ctx.Done():
			return
		}
	}
}

// sooner returns the earlier of two times, where zero means never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

// The first and the longest interval between two checks for damage.
const (
	firstDamageCheck = time.Second
	maxDamageCheck   = time.Minute
)

// allDamaged reports whether every shard was last refused or ended as quarantined.
func (g *Consumer) allDamaged() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !slices.ContainsFunc(g.shards, func(s *consumeShard) bool { return !s.damaged })
}

// nextOrDamage is next for an application that may wait for more messages before it settles any. A
// broker reports damage only after the messages before it are settled, so the consumer has to ask.
func (g *Consumer) nextOrDamage(ctx context.Context) (*Message, *Error) {
	if ctx.Err() == nil {
		if m, err := g.pull(time.Now()); m != nil || err != nil {
			return m, err
		}
	}
	for wait := firstDamageCheck; g.InFlight() > 0; wait = backoff.Doubled(wait, 1, maxDamageCheck) {
		found := make(chan *Error, 1)
		waiting, stop := context.WithCancel(ctx)
		check := time.AfterFunc(wait, func() {
			found <- g.findDamage(waiting)
			stop()
		})
		m, err := g.next(waiting)
		stop()
		var damage *Error
		if !check.Stop() {
			damage = <-found
		}
		switch {
		case m != nil || err.Code != code.Cancelled || ctx.Err() != nil:
			return m, err
		case damage != nil:
			return nil, damage
		case g.isOver():
			return g.next(ctx)
		}
	}
	return g.next(ctx)
}

// findDamage returns an error if the next ready message of every shard is in a damaged part of its log.
func (g *Consumer) findDamage(ctx context.Context) (damage *Error) {
	if held := g.InFlight(); held == 0 || held >= g.cfg.maxInFlight {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	g.mu.Lock()
	shards := g.shards
	g.mu.Unlock()
	for _, s := range shards {
		state, err := g.q.groupState(ctx, g.log, s.ID(), g.group)
		if err == nil && state.Ready > 0 { // without one, browsing would read all delayed messages
			f := findConfig{group: g.group, states: Ready, page: 1}
			err = g.c.caller.call(ctx, f.request(g.log, s.ID()), &wire.Browsed{})
		}
		if err == nil || err.Code != code.Quarantined {
			return nil
		}
		damage = err
	}
	return damage
}
