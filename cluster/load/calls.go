// SPDX-License-Identifier: Apache-2.0

package load

import (
	"bytes"
	"context"
	"sync"
)

// Calls is a [Publisher], [Putter] and [Getter] for clients that have no asynchronous API. It runs
// their blocking calls with one goroutine per call in flight.
type Calls struct {
	call    func(key string, value []byte) error
	done    Done
	release func()
	jobs    chan job // nil when the caller's goroutine does it
	ended   sync.WaitGroup
}

type job struct {
	key   string
	value []byte
	at    int64
}

// NewCalls allows n concurrent calls. [Calls.Close] first calls release, which closes the client's
// connection unless others share it. call must return once its connection is closed.
func NewCalls(n int, done Done, release func(), call func(key string, value []byte) error) *Calls {
	c := &Calls{call: call, done: done, release: release}
	if n <= 1 {
		return c
	}
	c.jobs = make(chan job)
	for range n {
		c.ended.Go(func() {
			for j := range c.jobs {
				c.done(j.at, 1, c.call(j.key, j.value))
			}
		})
	}
	return c
}

// Put starts a call or, if only one is allowed at a time, runs it. The caller may reuse value once
// Put returns.
func (c *Calls) Put(ctx context.Context, key string, value []byte, at int64) error {
	if c.jobs == nil {
		c.done(at, 1, c.call(key, value))
		return nil
	}
	select {
	case c.jobs <- job{key, bytes.Clone(value), at}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Publish is like [Calls.Put], without a key.
func (c *Calls) Publish(ctx context.Context, msg []byte, at int64) error {
	return c.Put(ctx, "", msg, at)
}

// Get is like [Calls.Put], without a value.
func (c *Calls) Get(ctx context.Context, key string, at int64) error { return c.Put(ctx, key, nil, at) }

// Close releases the connection, and waits for the calls.
func (c *Calls) Close() error {
	c.release()
	if c.jobs != nil {
		close(c.jobs)
		c.ended.Wait()
	}
	return nil
}
