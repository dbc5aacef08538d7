// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"fmt"
	"sync"
	"time"
)

// TimeLimit limits each call of a handler in [Consumer.Handle]. Zero, the default, sets no limit.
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

func (h *handler) callWithinLimit(ctx context.Context, m *Message) error {
	limit := h.g.cfg.timeLimit
	if limit == 0 {
		return h.call(ctx, m)
	}
	deadline, exceeded := time.Now().Add(limit), timeLimitError(limit)
	ctx, cancel := context.WithDeadlineCause(ctx, deadline, exceeded)
	defer cancel()
	// This has its own timer, because a handler may still hang after ctx was cancelled.
	fail := sync.OnceFunc(func() {
		if !m.Settled() {
			m.NackAsync(0, exceeded.Error())
		}
	})
	timer := time.AfterFunc(limit, fail)
	err := h.call(ctx, m)
	if timer.Stop() && time.Now().Before(deadline) {
		return err
	}
	fail() // the handler may have seen its deadline before the timer fired
	return exceeded
}
