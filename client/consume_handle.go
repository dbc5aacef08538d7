// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Handler processes one message. Its result settles the message; see [Consumer.Handle]. A middleware is a
// func(Handler) Handler. To test a handler without a broker, use [margay.dev/client/clienttest].
type Handler = func(ctx context.Context, m *Message) error

// rejection is the error returned by RejectMessage.
type rejection struct{ err error }

func (r *rejection) Error() string { return "reject: " + r.err.Error() }
func (r *rejection) Unwrap() error { return r.err }

// RejectMessage returns an error with which a [Handler] dead-letters the message at once, with
// the text of err as the reason.
func RejectMessage(err error) error {
	if err == nil {
		err = errors.New("rejected")
	}
	return &rejection{err}
}

// retry is the error returned by RetryAfter.
type retry struct {
	after time.Duration
	err   error
}

func (r *retry) Error() string { return fmt.Sprintf("retry after %v: %v", r.after, r.err) }
func (r *retry) Unwrap() error { return r.err }

// RetryAfter returns an error with which a [Handler] nacks the message with the given delay
// instead of the group's backoff.
func RetryAfter(after time.Duration, err error) error {
	if err == nil {
		err = errors.New("retried")
	}
	return &retry{after, err}
}

// Handle calls fn for each message, on n goroutines, until ctx or the consumer ends. It returns the
// reason after all calls have returned. Most programs use [Queue.Work], which also drains.
//
// Unless fn settles the message itself, its result does: nil acks it, and an error nacks it with
// the group's backoff. See also [RejectMessage], [RetryAfter], [PostponeMessage] and [ErrorReply].
// A panic, also in a method of the error, is treated as an error, and so is [runtime.Goexit]. Failures are
// logged; see [WithLogger]. A call that fails because ctx ended does not count as an attempt.
//
// While fn runs, the claim is extended whenever half of the ack wait has passed. The context passed
// to fn ends with ctx, with the consumer, or when the claim is lost, and its [context.Cause] says why. In the
// last case that is [ErrNoLongerOwner], another consumer may have the message, and the result of fn is
// ignored. See also [TimeLimit].
//
// If ctx ends, nil still acks. A call that stops early must therefore return an error, such as ctx.Err().
//
// After a restart or failover, the broker redelivers the messages in progress. If one returns to
// this consumer, the running call continues under the new claim and fn is not called again.
//
// n should not exceed [MaxInFlight]. If n exceeds the consumer's [Concurrency] and no message is in
// progress, the consumer rejoins to report the new value.
func (g *Consumer) Handle(ctx context.Context, n int, fn Handler) error {
	return g.handle(ctx, ctx, n, fn)
}

// handle is like Handle, but it starts no call once starting has ended. The running calls continue until ctx ends.
func (g *Consumer) handle(ctx, starting context.Context, n int, fn Handler) error {
	if n < 1 || fn == nil {
		return code.New(code.BadRequest, "handle %s with %d handlers: want at least one handler and a non-nil function", g.q.name, n)
	}
	if g.cfg.deferStarts {
		return code.New(code.BadRequest, "handle %s: a consumer with DeferStarts must be read with Messages", g.q.name)
	}
	g.prepare(n)
	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(g.ctx, func() { cancel(g.endedBy()) })()
	h := &handler{g: g, ctx: work, asked: ctx, fn: fn, active: map[*Message]*call{}, recheck: make(chan struct{}, 1)}
	g.mu.Lock()
	g.handlers[h] = struct{}{}
	g.buffer.SetHandled(true)
	g.mu.Unlock()
	var workers, keepers sync.WaitGroup
	keeping, stop := context.WithCancel(context.WithoutCancel(ctx)) // calls may outlast ctx
	keepers.Go(func() { h.keepClaims(keeping.Done()) })
	keepers.Go(func() { h.logStalls(keeping, n) })
	why := make([]*Error, n)
	for i := range n {
		h.startWorker(starting, &workers, &why[i])
	}
	workers.Wait()
	g.mu.Lock()
	delete(g.handlers, h)
	g.buffer.SetHandled(len(g.handlers) > 0)
	g.mu.Unlock()
	stop()
	keepers.Wait()
	return why[0]
}

// prepare raises the concurrency reported to brokers to n.
func (g *Consumer) prepare(n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if n <= g.buffer.Concurrency() {
		return
	}
	g.buffer.SetConcurrency(n)
	if g.buffer.Out() > 0 {
		return // rejoining would release the messages in progress
	}
	for l := range g.lanes {
		if l.concurrency < n {
			l.state.Leave(time.Now().Add(prefetch.CloseWait))
		}
	}
}

// handledClaims returns the claims of the messages that handlers are processing. The caller holds mu.
func (g *Consumer) handledClaims() (claims []*prefetch.Claim) {
	for h := range g.handlers {
		h.mu.Lock()
		for m := range h.active {
			claims = append(claims, &m.claim)
		}
		h.mu.Unlock()
	}
	return claims
}

// recheckClaims reschedules the handlers' extensions after the ack wait may have changed. The caller holds mu.
func (g *Consumer) recheckClaims() {
	for h := range g.handlers {
		wait.Signal(h.recheck)
	}
}

// handler is the state of one call to Handle.
type handler struct {
	g          *Consumer
	ctx, asked context.Context //nolint:containedctx // contexts of the calls: both live as long as Handle
	fn         Handler
	recheck    chan struct{} // the ack wait changed
	overdue    atomic.Int32  // calls that still run after their time limit

	mu     sync.Mutex
	active map[*Message]*call
	// failedAt holds the time of each shard's latest failure, until logDeadLimits has examined the shard.
	failedAt map[uint32]time.Time
}

// call is one call of fn.
type call struct {
	cancel    context.CancelCauseFunc
	extending bool
}

// startWorker starts a goroutine that calls fn until it has stored the reason to stop in why.
func (h *handler) startWorker(ctx context.Context, workers *sync.WaitGroup, why **Error) {
	workers.Go(func() {
		defer func() {
			if *why == nil { // fn has called runtime.Goexit, which nothing can stop
				h.startWorker(ctx, workers, why)
			}
		}()
		*why = h.work(ctx)
	})
}

func (h *handler) work(ctx context.Context) *Error {
	for {
		m, err := h.g.next(ctx)
		if err != nil {
			return err
		}
		h.one(m)
	}
}

// one processes a message. If fn calls [runtime.Goexit], only deferred functions run. Every step after fn is
// therefore deferred, and the result is passed by pointer.
func (h *handler) one(m *Message) {
	ctx, cancel := context.WithCancelCause(h.ctx)
	h.mu.Lock()
	h.active[m] = &call{cancel: cancel}
	h.mu.Unlock()
	var failed *failure
	defer func() { h.conclude(ctx, cancel, m, failed) }()
	h.callWithinLimit(ctx, m, &failed)
}

// conclude ends a call of fn, and settles its message.
func (h *handler) conclude(ctx context.Context, cancel context.CancelCauseFunc, m *Message, failed *failure) {
	if claimLost(ctx) {
		// The call was told to stop, so nil need not mean success. A new leader would accept that ack (Q1).
		h.releaseLost(m)
	}
	h.postpone(ctx, m, failed) // while the claim is still extended
	h.mu.Lock()
	delete(h.active, m)
	h.mu.Unlock()
	cancel(nil)
	h.settle(m, failed)
}

// releaseLost releases a message whose claim has ended, unless its handler has settled it. An extension
// that overlaps the handler's own settlement fails too, and that is no loss.
func (h *handler) releaseLost(m *Message) {
	if !m.Settled() {
		h.noteLostClaim(m)
		m.settle(wire.SettleRelease, 0, "")
	}
}

// claimLost reports whether a handler's context has ended because its claim is lost.
func claimLost(ctx context.Context) bool { return errors.Is(context.Cause(ctx), code.NoLongerOwner) }

// notReturned is the result of a call until a better one is known. It is shared, and never modified.
var notReturned = &failure{op: wire.SettleNack, reason: "the handler did not return", logged: "the handler did not return"}

// call calls fn, and sets result, which is nil only if fn returns nil.
func (h *handler) call(ctx context.Context, m *Message, result **failure) {
	*result = notReturned // logCrash may not return either: it calls the logger, and the methods of a panic's value
	returned := false
	defer func() {
		if !returned {
			*result = h.logCrash(m, recover())
		}
	}()
	*result = h.classify(h.fn(ctx, m))
	returned = true
}

// failure is what a handler's error asks for. It holds none of the application's values, whose methods may panic.
type failure struct {
	op      wire.SettleOp
	after   time.Duration // delay of a nack or a postponement
	reason  string        // text for the dead letter
	logged  string        // text for the log
	reply   ErrorReply    // set if op is SettleErrorReply
	crashed bool          // the handler did not return, which is already logged
}

func newFailure(op wire.SettleOp, after time.Duration, cause error) *failure {
	return &failure{op: op, after: after, reason: cause.Error(), logged: clip(slog.AnyValue(cause).Resolve().String())}
}

// classify returns nil if err is nil. Only it may call the methods of a handler's error, because
// [handler.call] recovers from their panics.
func (h *handler) classify(err error) *failure {
	if err == nil {
		return nil
	}
	if p, ok := errors.AsType[*PostponeError](err); ok {
		return &failure{op: wire.SettlePostpone, after: p.After}
	}
	if r, ok := errors.AsType[*rejection](err); ok {
		return newFailure(wire.SettleReject, 0, r.err)
	}
	if e := errorReplyIn(err); e != nil {
		if invalid := e.check(); invalid != nil { // a retry would not repair it
			return newFailure(wire.SettleReject, 0, errors.New(invalid.Message+": "+e.Message))
		}
		return &failure{op: wire.SettleErrorReply, reply: *e}
	}
	if h.asked.Err() != nil && errors.Is(err, h.asked.Err()) {
		return &failure{op: wire.SettleRelease} // interrupted by the caller's context
	}
	if r, ok := errors.AsType[*retry](err); ok {
		return newFailure(wire.SettleNack, r.after, r.err)
	}
	return newFailure(wire.SettleNack, 0, err)
}

// settle settles the message according to the handler's result, without waiting for confirmation.
func (h *handler) settle(m *Message, f *failure) {
	switch {
	case m.Settled():
	case f == nil:
		m.AckAsync()
	case f.op == wire.SettleNack:
		h.nack(m, f)
	case f.op == wire.SettleReject:
		h.reject(m, f)
	case f.op == wire.SettleErrorReply:
		m.ReplyErrorAsync(f.reply.Type, f.reply.Message)
	default:
		m.settle(wire.SettleRelease, 0, "")
	}
}

// nack fails the message's attempt, and logs that.
func (h *handler) nack(m *Message, f *failure) {
	s := m.NackAsync(f.after, f.reason)
	if s.err != nil && s.err.Code == code.BadRequest {
		s = m.NackAsync(0, f.reason) // the RetryAfter delay was out of range
	}
	if s.err == nil { // otherwise the consumer has ended, and released the message
		h.noteFailure(m.Shard)
		h.logFailedAttempt(m, f)
	}
}

// reject makes the message a dead letter, and logs that.
func (h *handler) reject(m *Message, f *failure) {
	if m.RejectAsync(f.reason).err == nil {
		h.noteFailure(m.Shard)
		h.logDeadLetter(m, f)
	}
}

// keepClaims extends the claims of messages in progress at half of their life.
func (h *handler) keepClaims(stop <-chan struct{}) {
	timer := time.NewTimer(h.extend(time.Now()))
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			timer.Reset(h.extend(time.Now()))
		case <-h.recheck:
			timer.Reset(0)
		case <-stop:
			return
		}
	}
}

// extend requests the extensions that are due, and returns the time until the next check.
func (h *handler) extend(now time.Time) time.Duration {
	h.mu.Lock()
	active, asked := make([]*Message, 0, len(h.active)), map[*Message]uint64{}
	for m, c := range h.active {
		if !c.extending {
			active = append(active, m)
		}
	}
	h.mu.Unlock()
	h.g.mu.Lock() // locked before h.mu
	half := h.g.buffer.AckWait() / 2
	active = slices.DeleteFunc(active, func(m *Message) bool {
		if m.claim.Op != 0 || m.claim.Deadline().Sub(now) > half || m.claim.Awaited(now) {
			return true
		}
		_, asked[m] = m.claim.Token()
		return false
	})
	h.g.mu.Unlock()
	for _, m := range active {
		h.mu.Lock()
		c := h.active[m]
		if c != nil {
			c.extending = true
		}
		h.mu.Unlock()
		if c != nil {
			// Name the duration: the broker may have a new ack wait that has not arrived here yet.
			m.extend(2*half, true, func(err *Error) {
				if _, deliveryID := m.claim.Token(); deliveryID != asked[m] {
					err = nil // the message has been redelivered here since
				}
				h.extended(m, err)
			})
		}
	}
	return max(half/8, time.Millisecond)
}

// extended processes the result of an extension. The next check retries a transient failure. The
// caller holds g.mu.
func (h *handler) extended(m *Message, err *Error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	c := h.active[m]
	if c == nil {
		return
	}
	c.extending = false
	if err != nil && err.Code == code.NoLongerOwner {
		c.cancel(err)
		m.claim.Abandon() // under a new claim, the cancelled call would fail an attempt
	}
}

// TimeLimit limits each call of a [Handler]. Zero, the default, sets no limit.
//
// The limit is the deadline of the handler's context. At that time the message is nacked, which counts as a
// failed attempt, and the handler's result is ignored. A handler that ignores its context occupies one of
// Handle's goroutines until it returns, and may run concurrently with the next attempt.
func TimeLimit(d time.Duration) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.timeLimit = d })
}

// timeLimitError is the cause with which a handler's context ends at its [TimeLimit].
type timeLimitError time.Duration

func (e timeLimitError) Error() string {
	return fmt.Sprintf("the handler exceeded its time limit of %v", time.Duration(e))
}

func (timeLimitError) Unwrap() error { return context.DeadlineExceeded }

func (h *handler) callWithinLimit(ctx context.Context, m *Message, result **failure) {
	limit := h.g.cfg.timeLimit
	if limit == 0 {
		h.call(ctx, m, result)
		return
	}
	deadline, exceeded := time.Now().Add(limit), timeLimitError(limit)
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, exceeded)
	defer cancel()
	// This has its own timer, because a handler may still hang after ctx was cancelled.
	failed := make(chan *failure, 1)
	fail := func() {
		h.overdue.Add(1)
		f := newFailure(wire.SettleNack, 0, exceeded)
		if !m.Settled() {
			h.nack(m, f)
		}
		failed <- f
	}
	timer := time.AfterFunc(limit, fail)
	defer func() {
		if timer.Stop() {
			if time.Now().Before(deadline) {
				return
			}
			fail() // the handler has seen its deadline before the timer fired
		}
		*result = <-failed
		h.overdue.Add(-1)
	}()
	h.call(ctx, m, result)
}
