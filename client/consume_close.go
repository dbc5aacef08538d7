// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"time"

	"margay.dev/client/internal/prefetch"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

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
	g.err = err.InLog(g.q.name)
	ending := "ended: " + err.Message
	if err.Code == code.Closed {
		ending = "was closed"
	}
	g.buffer.Fail(g.err, "no broker responded with a confirmation before the consumer of "+g.q.name+" "+ending)
	g.finish()
}

// Drain stops receiving, releases prefetched messages, waits until the messages in progress are
// durably settled, and closes the consumer. Iterations and [Consumer.Handle] end with [ErrClosed]
// when they ask for another message. If ctx ends first, Drain closes the consumer and returns the
// context's error. It spends up to a quarter of a second on releasing messages then, unless no broker
// responds.
//
// Inside [OnStatus], Drain only starts draining, and returns an error of class [Unknown].
func (g *Consumer) Drain(ctx context.Context) error {
	if g.callbacks.inside() {
		return g.callbacks.drainLater(ctx, "the consumer of "+g.q.name, g.Drain)
	}
	defer g.c.abortAfter(ctx, g.cancel)()
	noteUnwinding(g)
	g.stopReceiving()
	g.nackFailed(false)
	for {
		g.mu.Lock()
		left := g.buffer.Out()
		g.mu.Unlock()
		if left == 0 || g.isOver() {
			break
		}
		select {
		case <-g.rest:
		case <-g.over:
		case <-ctx.Done():
			g.close(prefetch.CloseWait)
			return g.explain(ended(ctx, Refused, "drain the consumer of %s: %d messages were not settled in time", g.q.name, left))
		}
	}
	err := g.Flush(ctx)
	g.close(prefetch.CloseWait)
	if ctx.Err() == nil && errors.Is(err, code.NoLongerOwner) {
		return nil // already reported through the Settlement
	}
	return err
}

// stopReceiving releases the prefetched messages, and ends the readers when they ask for another.
func (g *Consumer) stopReceiving() {
	g.mu.Lock()
	g.buffer.Drain()
	g.mu.Unlock()
	wait.Signal(g.ready)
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
//
// A panic counts as a failed attempt, as a crash does. Close nacks the messages in progress if it runs while its
// goroutine is panicking, or if one of them has made the body of a loop over [Consumer.Messages] panic.
//
// Inside [OnStatus], Close only starts closing. Call it again from another goroutine to wait.
func (g *Consumer) Close() {
	if g.callbacks.inside() {
		g.callbacks.closeLater(g.Close)
		return
	}
	noteUnwinding(g)
	g.close(prefetch.CloseWait)
}

func (g *Consumer) close(patience time.Duration) {
	g.nackFailed(true)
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
	g.closing = true
	g.buffer.Drain()
	until := time.Now().Add(patience)
	for l := range g.lanes {
		l.state.Leave(until)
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

// Closing a consumer releases its messages without counting an attempt. A deferred Close also runs if a message
// makes the application panic, and a release would let that message crash its workers for ever.

// notePanic records that a loop's body did not return from m, unless m is nil. It must not settle m, because
// the application may recover and do that itself.
func (g *Consumer) notePanic(m *Message) {
	if m == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	m.claim.Panicked = true
}

// noteUnwinding marks the consumers as crashing if the calling goroutine is panicking.
func noteUnwinding(consumers ...*Consumer) {
	if len(consumers) == 0 || !panicking() {
		return
	}
	for _, g := range consumers {
		g.mu.Lock()
		g.crashing = true
		g.mu.Unlock()
	}
}

// panicking reports whether a panic has called the caller as a deferred function. It reads the stack, because
// recover would end the panic, and works only in the deferred function itself.
func panicking() bool {
	return onStack(func(function string) bool { return function == "runtime.gopanic" })
}

// nackFailed nacks the unsettled messages that made a loop panic. If closing is set and the consumer is
// crashing, it also nacks the others in progress.
func (g *Consumer) nackFailed(closing bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return
	}
	g.crashing = g.crashing || g.buffer.Panicked()
	g.buffer.NackPanicked(closing && g.crashing)
	g.returned()
}
