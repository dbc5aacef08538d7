// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"sync"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	// settleWindow is the number of Settle frames that may be in flight per shard. While the window
	// is full, settlements are collected into the next frame.
	settleWindow = 4
	// maxSettling is the number of unconfirmed settlements at which the application stops receiving
	// messages.
	maxSettling = 4 * wire.MaxSettleTokens
	// closeWait is how long Close waits for pending settlements, and then for the release of the
	// other messages.
	closeWait = 2 * time.Second
	// mergeAfter is how long several lanes to one broker are kept before they are merged.
	mergeAfter = 5 * time.Second
	// joinSlack is how much earlier than scheduled a shard may be joined in order to share a lane.
	joinSlack = 50 * time.Millisecond
)

// Consumer receives the messages of a group. It rejoins automatically after a lost connection,
// restart or failover, and always reports why it ended. It is safe for concurrent use.
//
//	workers, err := c.Queue("emails").Consume(ctx, "workers")
//	defer workers.Close()
//	for m, err := range workers.Messages(ctx) {
//		if err != nil { return err }
//		send(m.Value)
//		err = m.Ack(ctx)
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

	ctx    context.Context //nolint:containedctx // the lifetime of the consumer, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// ready signals a possible message, kick wakes run, and rest signals a change in messages,
	// settlements or lanes. Each has capacity 1.
	ready, kick, rest chan struct{}
	over              chan struct{} // closed when err is final
	resweep           chan struct{} // wakes sweep
	ending            sync.Once

	firstJoin growingPatience
	creation  growingPatience // bounds attempts to create the group in any shard

	mu          sync.Mutex
	err         *Error
	setUp       bool // [Queue.Consume] has returned
	draining    bool // accepts no more messages
	closing     bool // releasing all messages
	together    int  // how many shards are joined at a time
	merge       bool // merge the lanes after mergeAt, once no message is in progress
	mergeAt     time.Time
	concurrency int           // reported to brokers when joining
	out         int           // messages that the application has and did not settle
	ackWait     time.Duration // the shortest of the shards
	shards      []*consumeShard
	lanes       map[*consumeLane]struct{}
	wait        backoff.Backoff // delays rejoining after a connection failure
	book        *settle.Book
	buffer      messageBuffer
	window      int64 // bytes that may be prefetched at present; see consume_window.go
	started     startedMessages
	isolation   isolation
	handlers    map[*handler]struct{}
}

// consumeShard is a consumer's state in one shard. Consumer.mu guards it.
type consumeShard struct {
	id      uint32
	lane    *consumeLane // nil while there is none
	claims  settle.Claims
	fork    uint64        // first generation whose messages may reuse offsets, or 0
	ackWait time.Duration // 0 until the shard is first joined
	damaged bool          // the shard last ended as quarantined and has delivered nothing since
	// begun is the highest delivery number that the application has received on this lane, and told
	// the highest reported to the broker.
	begun, told uint64
	arrived     uint64 // the highest delivery number that this lane has read
	clock       shardClock
	// joinAt is when to join, while there is no lane.
	joinAt  time.Time
	joining bool
	wait    backoff.Backoff
	// extensions to be sent.
	extensions []*extension
	// kept holds, by offset, the messages in progress whose claims were lost with a lane. See keep.
	kept   map[uint64]*Message
	joined time.Time
	// mayLackGroup is set for a shard that was added to the stream; see [Group.extend].
	mayLackGroup bool
	created      int64 // when a temporary group was created in the shard (us), or 0

	interruptedAt time.Time // of the latest [ErrInterrupted]
}

// Consume joins a group of the queue. A missing group is created with default settings, unless
// [MustExist] or [EnsureGroup] is given. ctx bounds only the set-up. The consumer runs until [Consumer.Close],
// [Consumer.Drain] or a fatal error, such as a deleted group or a revoked permission.
//
// A temporary group must be joined in every shard before ctx ends. If a shard later deletes it, because the
// consumer could not reach that shard for [GroupConfig.DeleteAfter], the consumer ends with [ErrDeleted].
//
// Brokers deliver up to [MaxInFlight] unsettled messages. Each comes with a claim, a lease that
// expires after the group's ack wait. A prefetched message is released before its claim expires,
// and is not started once its TTL or its caller's deadline has passed. See also [ConsumeBuffer].
func (q *Queue) Consume(ctx context.Context, group string, opts ...ConsumeOption) (*Consumer, error) {
	return byName(ctx, q.pub, func() (*Consumer, error) { return q.consume(ctx, group, opts) })
}

func (q *Queue) consume(ctx context.Context, group string, opts []ConsumeOption) (*Consumer, error) {
	g := &Consumer{
		c: q.c, q: q, group: group, cfg: defaultConsumeConfig(), concurrency: 1,
		ready: make(chan struct{}, 1), kick: make(chan struct{}, 1), rest: make(chan struct{}, 1), over: make(chan struct{}),
		resweep: make(chan struct{}, 1),
		lanes:   map[*consumeLane]struct{}{}, handlers: map[*handler]struct{}{}, wait: q.c.backoff(),
	}
	for _, o := range opts {
		o.applyConsume(&g.cfg)
	}
	if err := g.cfg.check(q.name, group); err != nil {
		return nil, err
	}
	g.concurrency = max(g.cfg.concurrency, 1)
	g.window = min(firstWindow, g.cfg.buffer)
	g.book = settle.New(settleWindow, func(n int) time.Duration { return q.c.rng.UpTo(min(retryBase<<min(n-1, 10), q.c.retryCap)) })
	ctx, cancel := withDefaultTimeout(ctx, DefaultRequestTimeout)
	defer cancel()
	if err := g.ensureGroup(ctx); err != nil {
		return nil, err
	}
	r, err := q.resolve(ctx)
	if err != nil {
		return nil, err
	}
	g.log = r.info.Log
	for i := range r.info.Shards {
		g.shards = append(g.shards, &consumeShard{id: uint32(i), wait: g.wait, mayLackGroup: isAdded(r.info, uint32(i))})
	}
	g.together = len(g.shards)
	g.ctx, g.cancel = context.WithCancel(q.c.ctx)
	if err := g.establish(ctx); err != nil {
		g.cancel()
		q.gone(r, err)
		return nil, err
	}
	q.c.watchShards(g.ctx, r.info, g.addShards)
	g.awaitLanes(ctx)
	if err := g.finishSetUp(ctx); err != nil {
		return nil, err
	}
	return g, nil
}

// establish opens the first lane, creating the group if necessary.
func (g *Consumer) establish(ctx context.Context) *Error {
	made, start := false, time.Now()
	var last *Error
	for {
		shards := g.claimDetached(time.Now())
		if len(shards) == 0 {
			if !wait.Sleep(ctx, time.Until(g.nextJoin())) {
				return gaveUp(ctx, cmp.Or(last, ended(ctx, Refused, "consume %s", g.q.name)))
			}
			continue
		}
		l, err := g.joinFirst(ctx, shards)
		if err == nil {
			return g.start(l)
		}
		if err = g.extendGroup(ctx, g.lackingGroup(shards), err); err == nil {
			continue
		}
		switch {
		case ctx.Err() != nil:
			if last != nil {
				err = last // the cause is more useful than the timeout
			}
			return code.New(err.Code, "consume %s: %s (gave up: %w)", g.q.name, err.Message, ctx.Err()).WithClass(Refused)
		case err.Code == code.NotFound && !made && !g.cfg.mustExist:
			made = true
			if err := g.createGroup(ctx, err); err != nil {
				if err.Class == Fatal || atLimit(err) || ctx.Err() != nil {
					return err
				}
				made, last = false, err // it may exist in the shards that are available
			}
			continue
		case g.final(err), stillAtLimit(err, start), err.Code == code.Quarantined && g.allDamaged():
			return err
		}
		last = err
	}
}

// start begins to consume over the first lane.
func (g *Consumer) start(first *consumeLane) *Error {
	g.c.mu.Lock()
	defer g.c.mu.Unlock()
	if g.c.closed {
		first.close()
		return errClosed("the client")
	}
	g.c.consumers[g] = struct{}{}
	g.adopt(first)
	g.wg.Go(g.run)
	g.wg.Go(g.sweep)
	return nil
}

// final reports whether an error ends the consumer. Transient and connection errors do not.
func (g *Consumer) final(err *Error) bool {
	switch err.Code {
	case code.Protocol, code.CorruptBatch, code.Closed, code.NoLongerOwner, code.TakenOver, code.Quarantined:
		return false
	case code.Unauthenticated:
		return !g.c.renews()
	default:
		return err.Class == Fatal
	}
}

// run joins shards that have no lane, until the consumer ends.
func (g *Consumer) run() {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for g.ctx.Err() == nil {
		now := time.Now()
		if shards := g.claimDetached(now.Add(joinSlack)); len(shards) > 0 {
			if g.c.router.Clustered() {
				g.wg.Go(func() { g.rejoin(shards) }) // a silent broker must not delay the others
			} else {
				g.rejoin(shards)
			}
			continue
		}
		g.mergeLanes(now)
		resetTimer(timer, g.nextJoin())
		select {
		case <-g.kick:
		case <-timer.C:
		case <-g.ctx.Done():
		}
	}
}

// claimDetached returns the shards due to be joined by the given time, and marks them as joining.
func (g *Consumer) claimDetached(by time.Time) []*consumeShard {
	g.mu.Lock()
	defer g.mu.Unlock()
	var due []*consumeShard
	if g.err != nil {
		return nil
	}
	for _, s := range g.shards {
		if len(due) < max(g.together, 1) && s.lane == nil && !s.joining && !s.joinAt.After(by) {
			s.joining = true
			due = append(due, s)
		}
	}
	return due
}

func (g *Consumer) nextJoin() (at time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, s := range g.shards {
		if s.lane == nil && !s.joining && (at.IsZero() || s.joinAt.Before(at)) {
			at = s.joinAt
		}
	}
	if len(g.redundantLanes()) > 0 && !g.draining && !g.merge && (at.IsZero() || g.mergeAt.Before(at)) {
		at = g.mergeAt
	}
	return at
}

// end stops the consumer with an error and wakes all waiters. It does not wait for goroutines.
func (g *Consumer) end(err *Error) {
	g.mu.Lock()
	g.fail(err)
	g.mu.Unlock()
	g.ending.Do(func() { close(g.over) })
	g.cancel()
}

// fail is the part of end that must be atomic. The caller holds mu.
func (g *Consumer) fail(err *Error) {
	if g.err != nil {
		return
	}
	g.err = err
	g.buffer.clear()
	g.book.Abort(err.Code, "the consumer of "+g.q.name+" ended: "+err.Message)
	g.finish()
	for _, s := range g.shards {
		for _, x := range s.extensions {
			x.done(err)
		}
		s.extensions = nil
	}
}

// finish wakes the waiters of completed settlements. The caller holds mu.
func (g *Consumer) finish() {
	done := g.book.Finished()
	for _, f := range done {
		close(f.Done)
	}
	if len(done) > 0 {
		wait.Signal(g.rest)
		wait.Signal(g.ready)
		g.wakeIsolation()
	}
}

// Messages iterates over delivered messages. Iteration ends after an error: the context's error,
// [ErrClosed] after Close or Drain, or the error that ended the consumer. After a break or the end
// of ctx, a new iteration resumes without loss. A message that is not settled is redelivered when
// its claim expires.
//
// If damage blocks every shard, the error has [code.Quarantined]. If the application holds unsettled
// messages at that time, the consumer stays open until they are settled.
//
// Keys, values and headers share memory with other messages. They stay valid but must not be
// modified. Copy them before keeping them for long.
func (g *Consumer) Messages(ctx context.Context) iter.Seq2[*Message, error] {
	return func(yield func(*Message, error) bool) {
		for {
			m, err := g.nextOrDamage(ctx)
			if err != nil {
				yield(nil, err)
				return
			}
			if !yield(m, nil) {
				return
			}
		}
	}
}

func (g *Consumer) next(ctx context.Context) (*Message, *Error) {
	for {
		if ctx.Err() != nil {
			return nil, ended(ctx, Refused, "consume %s", g.q.name)
		}
		m, err := g.pull(time.Now())
		if m != nil || err != nil {
			return m, err
		}
		select {
		case <-g.ready:
		case <-g.over:
		case <-ctx.Done():
		}
	}
}

// Group returns the name of the consumer's group.
func (g *Consumer) Group() string { return g.group }

// AckWait returns the group's ack wait as the brokers last reported it. If shards differ, it is the
// shortest.
func (g *Consumer) AckWait() time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.ackWait
}

// InFlight returns the number of messages that the application has received and not settled.
func (g *Consumer) InFlight() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.out
}

// Flush waits until all earlier settlements are confirmed. It returns the first of their errors, or
// the context's error.
func (g *Consumer) Flush(ctx context.Context) error {
	g.mu.Lock()
	flights := g.book.Flights(nil)
	g.mu.Unlock()
	var first *Error
	for _, f := range flights {
		select {
		case <-f.Done:
		case <-ctx.Done():
			return ended(ctx, Unknown, "flush the settlements of %s", g.q.name)
		}
		if e := f.First(); first == nil && e != nil {
			first = e
		}
	}
	return orNil(first)
}

// Drain stops receiving, releases prefetched messages, waits until the messages in progress are
// durably settled, and closes the consumer. Iterations and [Consumer.Handle] end with [ErrClosed]
// when they ask for another message. If ctx ends first, Drain closes the consumer and returns the
// context's error. It spends up to a quarter of a second on releasing messages then, unless no broker
// responds.
func (g *Consumer) Drain(ctx context.Context) error {
	defer g.c.abortAfter(ctx, g.cancel)()
	g.mu.Lock()
	g.draining = true
	g.release(g.buffer.empty())
	g.wakeWriters()
	g.mu.Unlock()
	for wait.Signal(g.ready); ; {
		g.mu.Lock()
		left := g.out
		g.mu.Unlock()
		if left == 0 || g.isOver() {
			break
		}
		select {
		case <-g.rest:
		case <-g.over:
		case <-ctx.Done():
			g.close(closeWait)
			return ended(ctx, Refused, "drain the consumer of %s: %d messages were not settled in time", g.q.name, left)
		}
	}
	err := g.Flush(ctx)
	g.close(closeWait)
	if ctx.Err() == nil && errors.Is(err, code.NoLongerOwner) {
		return nil // already reported through the Settlement
	}
	return err
}

func (g *Consumer) isOver() bool {
	select {
	case <-g.over:
		return true
	default:
		return false
	}
}

// Close ends the consumer and waits for its goroutines. It waits briefly for pending settlements.
// All other messages are released for redelivery, including those in progress; use [Consumer.Drain]
// to finish those first.
func (g *Consumer) Close() { g.close(closeWait) }

func (g *Consumer) close(patience time.Duration) {
	g.leaveAll(patience)
	g.end(errClosed("the consumer of " + g.q.name))
	g.wg.Wait()
	g.c.mu.Lock()
	delete(g.c.consumers, g)
	g.c.mu.Unlock()
}

// leaveAll leaves every lane once its settlements are confirmed.
func (g *Consumer) leaveAll(patience time.Duration) {
	g.mu.Lock()
	g.draining, g.closing = true, true
	g.release(g.buffer.empty())
	until := time.Now().Add(patience)
	for l := range g.lanes {
		l.leave(until)
	}
	for _, s := range g.shards {
		s.joining = true // prevents further joins
	}
	g.mu.Unlock()
	timer := time.NewTimer(patience + patience/2)
	defer timer.Stop()
	for {
		g.mu.Lock()
		left := len(g.lanes)
		g.mu.Unlock()
		if left == 0 || g.isOver() {
			return
		}
		select {
		case <-g.rest:
		case <-g.over:
		case <-timer.C:
			return
		}
	}
}

func (g *Consumer) status(st Status) {
	if g.cfg.onStatus != nil {
		g.cfg.onStatus(st)
	}
}
