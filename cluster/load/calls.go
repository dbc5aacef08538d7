// SPDX-License-Identifier: Apache-2.0

package load

import (
	"bytes"
	"context"
	"sync"
)

// Calls runs blocking calls with one goroutine per call in flight, for clients that have no
// asynchronous API.
type Calls struct {
	call  func(key string, value []byte) error
	done  Done
	jobs  chan job // nil when the caller's goroutine does it
	ended sync.WaitGroup
}

type job struct {
	key   string
	value []byte
	at    int64
}

// NewCalls allows n concurrent calls. call must return once its connection is closed.
func NewCalls(n int, done Done, call func(key string, value []byte) error) *Calls {
	c := &Calls{call: call, done: done}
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

// Do starts a call or, if only one is allowed at a time, runs it. The caller may reuse value once
// Do returns.
func (c *Calls) Do(ctx context.Context, key string, value []byte, at int64) error {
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

// Close waits for the calls. Close their connection first.
func (c *Calls) Close() {
	if c.jobs != nil {
		close(c.jobs)
		c.ended.Wait()
	}
}
