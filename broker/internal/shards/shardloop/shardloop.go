// SPDX-License-Identifier: Apache-2.0

// Package shardloop connects other goroutines with a shard's loop, the only code that may touch the
// shard's core. They reach the loop through its [Inbox]. [Tasks] runs work that would block the loop,
// such as a long read of the log, and lets the shard wait for that work when it closes.
package shardloop

import (
	"context"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Inbox queues work for a shard's loop. It must be safe for concurrent use.
type Inbox interface {
	// Post queues an event for the core. to must be the event's To field, or nil if no response is
	// needed. Post never blocks. If the inbox is full, the error is [code.Overloaded].
	Post(event shard.Event, to Waiter) *code.Error
	// Ask runs f on the loop, where the core may be read. After an error, f may still run.
	Ask(ctx context.Context, f func(*shard.Core)) error
}

// Waiter receives the response to an event. It is called once, on the shard's loop, and must not block.
type Waiter interface {
	Answered(a shard.Answer)
}

// Func is a [Waiter] that is a function.
type Func func(shard.Answer)

// Answered calls the function.
func (f Func) Answered(a shard.Answer) { f(a) }

// Discard is a [Waiter] that discards the response.
type Discard struct{}

// Answered does nothing.
func (Discard) Answered(shard.Answer) {}

// waiting is a Waiter that one goroutine waits on.
type waiting chan shard.Answer

func (w waiting) Answered(a shard.Answer) { w <- a }

// Do posts an event and waits for its response. If ctx ends first, the outcome is unknown: the event
// stays queued, and may take effect or be refused.
func Do(ctx context.Context, in Inbox, event func(to any) shard.Event) (shard.Answer, error) {
	return DoUntil(ctx, in, event, nil, 0)
}

// DoUntil is like [Do], but also stops waiting once quit is closed. The error is then
// [code.OutcomeUnknown], and names the shard with the given index.
func DoUntil(ctx context.Context, in Inbox, event func(to any) shard.Event, quit <-chan struct{}, index uint32) (shard.Answer, error) {
	w := make(waiting, 1)
	if err := in.Post(event(w), w); err != nil {
		return shard.Answer{}, err
	}
	select {
	case a := <-w:
		if a.Err != nil {
			return shard.Answer{}, a.Err
		}
		return a, nil
	case <-quit:
		return shard.Answer{}, code.New(code.OutcomeUnknown, "shard %d has closed", index)
	case <-ctx.Done():
		return shard.Answer{}, code.From(ctx.Err()).WithClass(code.ClassUnknown)
	}
}
