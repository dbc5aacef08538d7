// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"strings"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/batch"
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
		return m.refuse(replyTooLarge(len(value)))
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

// Limits of an [ErrorReply], in bytes.
const (
	MaxErrorType    = batch.MaxErrorType
	MaxErrorMessage = batch.MaxErrorMessage
)

// DefaultErrorType is the type of an [ErrorReply] that names none.
const DefaultErrorType = "error"

// ErrorReply is a reply that is an error. It is final: the message is not retried, and does not become a dead
// letter. A handler of [Consumer.HandleCalls] or [Consumer.Handle] returns it, possibly wrapped; see also
// [Message.ReplyError]. The caller gets a [*CallError] with [CallErrored], in which [errors.As] finds it.
//
// A handler that returns the CallError of a call of its own fails an attempt, as with any other error. To pass
// that call's error reply on, it returns the ErrorReply itself.
type ErrorReply struct { //nolint:errname // the name that the other clients and the guides use
	// Type is what callers distinguish errors by, such as "not_found". It is at most [MaxErrorType] bytes of
	// UTF-8 without control characters. The default is [DefaultErrorType].
	Type string
	// Message is text for people. The first [MaxErrorMessage] bytes are kept, or 256 on a full disk.
	Message string
}

func (e *ErrorReply) Error() string {
	return batch.ErrorText(cmp.Or(e.Type, DefaultErrorType), e.Message)
}

// Validate returns [ErrBadRequest] if the type is invalid.
func (e *ErrorReply) Validate() error { return orNil(e.check()) }

func (e *ErrorReply) check() *Error {
	if e.Type == "" || batch.ValidErrorType(e.Type) {
		return nil
	}
	return code.New(code.BadRequest, "error type %.40q: want at most %d bytes of UTF-8 without control characters", e.Type, MaxErrorType)
}

// ReplyError ends the message's call with an [ErrorReply] and acks the message, and returns when both are
// durable. An invalid type fails with [ErrBadRequest], and the message stays unsettled.
//
// If no caller awaits this group's reply, as after a plain push, the message becomes a dead letter instead, so
// that the failure is seen.
func (m *Message) ReplyError(ctx context.Context, errorType, message string) error {
	return m.ReplyErrorAsync(errorType, message).Wait(ctx)
}

// ReplyErrorAsync is like [Message.ReplyError] but never blocks.
func (m *Message) ReplyErrorAsync(errorType, message string) *Settlement {
	if err := (&ErrorReply{Type: errorType}).check(); err != nil {
		return m.refuse(err)
	}
	message = strings.ToValidUTF8(message, "\ufffd")
	if len(message) > MaxErrorMessage {
		message = strings.ToValidUTF8(message[:MaxErrorMessage], "")
	}
	return m.settleWith(settle.Token{Op: wire.SettleErrorReply, Reason: cmp.Or(errorType, DefaultErrorType), Reply: message})
}

// errorReplyIn returns the error reply that a handler's result asks for, or nil.
func errorReplyIn(result error) *ErrorReply {
	_, retried := errors.AsType[*retry](result)
	_, ofOtherCall := errors.AsType[*CallError](result)
	if retried || ofOtherCall {
		return nil
	}
	e, _ := errors.AsType[*ErrorReply](result)
	return e
}

// erroredCall returns the error of a call whose reply is e.
func erroredCall(queue string, t Ticket, e *ErrorReply) *CallError {
	err := code.New(code.Conflict, "call %s of %s failed: %w", t, queue, e).WithClass(Fatal)
	return &CallError{ID: t.id, Ticket: t, State: CallErrored, Reason: e.Message, ErrorType: e.Type, err: err}
}
