// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// Drain waits for consumers to settle the messages in progress and for pending publishes to finish,
// then closes the client. If ctx ends first, the remaining work fails as in [Client.Close]. Drain
// then spends up to a quarter of a second on releasing messages and committing cursors. If no broker
// responds, it returns at ctx's deadline. A later Close does not wait for silent brokers either.
//
// Inside a callback, Drain only starts draining, and returns an error of class [Unknown].
func (c *Client) Drain(ctx context.Context) error {
	if c.callbacks.inside() {
		return c.callbacks.drainLater(ctx, "the client", c.Drain)
	}
	noteUnwinding(c.liveConsumers()...)
	var (
		mu   sync.Mutex
		errs []error
	)
	report := func(more ...error) {
		mu.Lock()
		defer mu.Unlock()
		errs = append(errs, more...)
	}
	running, closed := context.WithCancel(context.WithoutCancel(ctx))
	drained := make(chan struct{})
	go func() {
		defer closed()
		report(c.drainConsumers(ctx)...)
		for _, p := range c.livePublishers() {
			err := p.Close(ctx)
			if err != nil && p.async.Load() {
				c.lostPublishes.Store(true)
			}
			report(err)
		}
		close(drained)
		c.Close()
	}()
	c.awaitDrain(ctx, running)
	pending := c.errUndrained(ctx) // before the publishers and their connections end
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.cancel()
	c.router.AbandonSilent()
	select {
	case <-drained:
	default:
		report(pending)
	}
	mu.Lock()
	defer mu.Unlock()
	return errors.Join(errs...)
}

// errUndrained returns the error for the work that is pending when ctx has ended.
func (c *Client) errUndrained(ctx context.Context) *Error {
	err := ended(ctx, Unknown, "drain the client: work was still pending")
	for _, p := range c.livePublishers() {
		if len(p.flights()) > 0 {
			return p.explain(err)
		}
	}
	return err
}

// abortAfter calls abort when the time that ctx allows for draining is over, or at the latest during stop.
func (c *Client) abortAfter(ctx context.Context, abort func()) (stop func()) {
	running, done := context.WithCancel(context.WithoutCancel(ctx))
	var watcher sync.WaitGroup
	watcher.Go(func() {
		c.awaitDrain(ctx, running)
		abort()
	})
	return func() {
		done()
		watcher.Wait()
	}
}

// awaitDrain returns when running ends, or when the time that ctx allows for draining is over.
func (c *Client) awaitDrain(ctx, running context.Context) {
	either, cancel := joinContexts(running, ctx)
	defer cancel()
	responded := func() bool { return true }
	if deadline, ok := ctx.Deadline(); ok {
		if early := time.Until(deadline) - drainSlack; early > 0 && wait.Sleep(either, early) {
			responded = c.router.Ping()
		}
	}
	<-either.Done()
	if !errors.Is(ctx.Err(), context.DeadlineExceeded) || responded() {
		if running.Err() == nil {
			c.router.Ping() // shows which brokers are silent when the slack is over
		}
		wait.Sleep(running, drainSlack)
	}
}

// liveConsumers returns the consumers that have not ended.
func (c *Client) liveConsumers() []*Consumer {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.consumers))
}

// drainConsumers drains all consumers concurrently.
func (c *Client) drainConsumers(ctx context.Context) []error {
	live := c.liveConsumers()
	errs := make([]error, len(live))
	var all sync.WaitGroup
	for i, g := range live {
		all.Go(func() { errs[i] = g.Drain(ctx) })
	}
	all.Wait()
	return slices.DeleteFunc(errs, func(err error) bool { return err == nil })
}

// closeConsumers closes all consumers concurrently, while their connections are still open.
func (c *Client) closeConsumers() {
	var all sync.WaitGroup
	for _, g := range c.liveConsumers() {
		all.Go(g.Close)
	}
	all.Wait()
}

// retireWait is how long closing waits for brokers to confirm the end of its producers. Without
// that, a producer occupies its shard's table until it expires.
const retireWait = 250 * time.Millisecond

// retire tells the shard that the lane's producer has ended, and waits for the response.
func (l *lane) retire(s *publishStream) {
	l.mu.Lock()
	id, failed := lineOf(l).Retired(), l.fatal != nil
	l.mu.Unlock()
	if id == 0 || failed || s == nil {
		return
	}
	s.retiring.Store(true)
	f := wire.ProducerClose{Log: l.r.info.Log, Shard: l.shard, Producer: id}
	if s.send(wire.AppendFrame(nil, s.correlate(s.sent.Load()+1), &f)) == nil {
		<-s.down // the stream ends on any response, or when the publisher stops
	}
}

// stopPublishers stops publishers after their lanes have had the chance to
// retire. A publisher with unacknowledged records stops at once.
func stopPublishers(ctx context.Context, publishers ...*Publisher) {
	ctx, cancel := context.WithTimeout(ctx, retireWait)
	defer cancel()
	for _, p := range publishers {
		p.refuse()
		if len(p.flights()) > 0 {
			p.cancel()
		}
	}
	for _, p := range publishers {
		forget := context.AfterFunc(ctx, p.cancel)
		p.wg.Wait()
		forget()
		p.stop()
	}
}

// callbacks runs the application's functions on the goroutines of a client or of one of its objects.
//
// Close waits for those goroutines, so that no callback runs after it. A Close inside a callback would wait for
// itself. It therefore leaves the work to another goroutine, for which any later Close waits in effect, because it
// waits for the same things.
type callbacks struct {
	client  *callbacks   // the client's, which also count these; nil for the client's own
	running atomic.Int32 // calls that have not returned
	closing atomic.Bool  // a callback has closed the object
}

// run calls f. [callbacks.inside] looks for its name on the stack.
func (k *callbacks) run(f func()) {
	k.running.Add(1)
	defer k.running.Add(-1)
	if k.client != nil {
		k.client.run(f)
		return
	}
	f()
}

// notify is run for an object's notification, of which there is none after a Close has returned.
func (k *callbacks) notify(f func()) {
	if !k.closing.Load() && !k.client.closing.Load() {
		k.run(f)
	}
}

// inside reports whether the caller may be one of these callbacks. It reads the stack, because Close has no
// argument that could tell a callback from another goroutine, which must still wait.
func (k *callbacks) inside() bool {
	if k.running.Load() == 0 {
		return false
	}
	return onStack(func(function string) bool { return strings.HasSuffix(function, "/client.(*callbacks).run") })
}

// onStack reports whether the name of any function that the goroutine is in matches.
func onStack(matches func(function string) bool) bool {
	callers := make([]uintptr, 64)
	for runtime.Callers(0, callers) == len(callers) {
		callers = make([]uintptr, 2*len(callers))
	}
	frames := runtime.CallersFrames(callers[:runtime.Callers(0, callers)])
	for {
		frame, more := frames.Next()
		if matches(frame.Function) {
			return true
		}
		if !more {
			return false
		}
	}
}

// closeLater starts closeNow on another goroutine, and ends the notifications.
func (k *callbacks) closeLater(closeNow func()) {
	k.closing.Store(true)
	go closeNow()
}

// drainLater is closeLater for Drain, and returns Drain's error. The drain keeps only the deadline of ctx,
// because the callback is likely to cancel ctx as it returns.
func (k *callbacks) drainLater(ctx context.Context, what string, drain func(context.Context) error) error {
	deadline, limited := ctx.Deadline()
	k.closeLater(func() {
		detached := context.WithoutCancel(ctx)
		if limited {
			var cancel context.CancelFunc
			detached, cancel = context.WithDeadline(detached, deadline)
			defer cancel()
		}
		_ = drain(detached) // its caller has been told that the outcome is unknown
	})
	err := code.New(code.Cancelled, "drain %s: a callback cannot wait for the drain, which continues in the background", what)
	return err.WithClass(Unknown)
}

// calledCredential runs a credential as a callback, because it calls token sources and observers.
type calledCredential struct {
	credential
	callbacks *callbacks
}

func (c calledCredential) Token(ctx context.Context) (token string, expires time.Time, err error) {
	c.callbacks.run(func() { token, expires, err = c.credential.Token(ctx) })
	return token, expires, err
}

func (c calledCredential) Renew(ctx context.Context, old string) (token string, expires time.Time, err error) {
	c.callbacks.run(func() { token, expires, err = c.credential.Renew(ctx, old) })
	return token, expires, err
}

// linkCredential returns the credential for the client's connections, or nil if it has none.
func (c *Client) linkCredential() credential {
	if c.cfg.credential == nil {
		return nil
	}
	return calledCredential{c.cfg.credential, &c.callbacks}
}
