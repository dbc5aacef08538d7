// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"sync"
	"time"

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
