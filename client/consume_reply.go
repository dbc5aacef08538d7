// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Reply acks the message and stores a reply for its caller, and returns when both are durable. The reply is
// discarded unless the message is a call that awaits this group's reply. See [Queue.Call].
//
// A value above [MaxReply] fails with [ErrTooLarge], and the message stays unsettled. If the disk or a quota
// of stored bytes is full, a call with a reply above 256 bytes is rejected, and the error is [ErrStorageFull].
func (m *Message) Reply(ctx context.Context, value []byte) error {
	return m.ReplyAsync(value).Wait(ctx)
}

// ReplyAsync is like [Message.Reply] but never blocks. The caller may reuse value afterwards.
func (m *Message) ReplyAsync(value []byte) *Settlement {
	if len(value) > MaxReply {
		return &Settlement{err: replyTooLarge(len(value))}
	}
	return m.settleWith(settle.Token{Op: wire.SettleReply, Reply: string(value)})
}

func replyTooLarge(size int) *Error {
	return code.New(code.TooLarge, "the reply of %d bytes exceeds the limit of %d", size, MaxReply).With(code.DetailLimit, MaxReply)
}

// HandleCalls is like [Consumer.Handle] for a function that returns a reply; see [Message.Reply]. If the
// reply is too large, the message is rejected, so that its caller learns why. To fail a call without a retry
// or a dead letter, return an [*ErrorReply].
func (g *Consumer) HandleCalls(ctx context.Context, n int, fn func(ctx context.Context, m *Message) ([]byte, error)) error {
	if fn == nil {
		return g.Handle(ctx, n, nil) // for its error
	}
	return g.Handle(ctx, n, func(ctx context.Context, m *Message) error {
		value, err := fn(ctx, m)
		switch {
		case err != nil:
			return err
		case m.Settled():
			return nil // fn has settled the call itself
		case claimLost(ctx):
			return context.Cause(ctx) // the value may be incomplete
		case len(value) > MaxReply:
			return RejectMessage(replyTooLarge(len(value)))
		}
		m.ReplyAsync(value)
		return nil
	})
}
