// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"slices"
	"time"
)

// This file protects an application that ignores its futures. Such a program may read a durable subscription and
// publish what it has read, so:
//
//  1. An automatic commit waits for the asynchronous publishes that precede it.
//  2. It does not happen while one has failed and no call has reported that. The inputs are then read again.
//  3. [Client.Close] waits for the remaining publishes, and logs the failures.

// closeFlushWait is how long closing waits for asynchronous publishes. It outlasts a failover.
const closeFlushWait = 5 * time.Second

// future returns the result of an asynchronous publish. It remembers a refusal, which no batch will report.
func (p *Publisher) future(f Future, refusal *Error) Future {
	if !p.async.Load() { // a store for each record would make concurrent callers contend
		p.async.Store(true)
	}
	if refusal == nil {
		return f
	}
	refused := &flight{count: 1, err: refusal, done: make(chan struct{})}
	close(refused.done)
	p.remember(refused)
	return Future{f: refused}
}

func (c *Client) asyncPublishers() []*Publisher {
	return slices.DeleteFunc(c.livePublishers(), func(p *Publisher) bool { return !p.async.Load() })
}

// awaitFlights waits for the pending batches, but reports nothing to the application. It returns the number of
// records that are still in flight when ctx ends.
func (p *Publisher) awaitFlights(ctx context.Context) (pending int64) {
	for _, f := range p.flights() {
		select {
		case <-f.done:
		case <-ctx.Done():
		}
		select {
		case <-f.done:
		default:
			l := f.lane.Load()
			l.mu.Lock()
			pending += int64(f.count)
			l.mu.Unlock()
		}
	}
	return pending
}

// hasUnknownFailure reports whether a publish has failed, and the application has no reason to suspect it.
func (p *Publisher) hasUnknownFailure() bool {
	f := p.failed.Load()
	return f != nil && !f.heard.Load() && !f.abandoned.Load()
}

// mayCommit waits for the earlier asynchronous publishes, and reports whether an automatic commit may pass the
// records that were read before them.
func (c *Client) mayCommit(ctx context.Context) bool {
	if c.lostPublishes.Load() {
		return false
	}
	for _, p := range c.asyncPublishers() {
		if pending := p.awaitFlights(ctx); pending > 0 || p.hasUnknownFailure() {
			return false
		}
	}
	return !c.lostPublishes.Load()
}

// flushOnClose waits for the asynchronous publishes, and logs each publisher's failure.
func (c *Client) flushOnClose() {
	if c.ctx.Err() != nil {
		return // an earlier Close or Drain has reported the failures
	}
	ctx, cancel := context.WithTimeout(c.ctx, closeFlushWait)
	defer cancel()
	publishers := c.asyncPublishers()
	for _, p := range publishers {
		p.refuse()
	}
	for _, p := range publishers {
		pending := p.awaitFlights(ctx)
		failed := p.failedRecords.Load() // Flush resets it
		if err := p.Flush(ctx); err != nil {
			c.lostPublishes.Store(true)
			c.cfg.lossLogger().Error("the client closed without storing all published records",
				"log", p.name, "records", failed+pending, "error", err)
		}
	}
}
