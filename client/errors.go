// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"margay.dev/client/internal/link"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// Error has a stable code, a [Class] and a message. Every error from this package is or wraps an
// *Error. Its fields and methods:
//
//	go doc margay.dev/wire/code.Error
type Error = code.Error

// Class tells whether a failed request may have been applied, and whether a retry can help.
type Class = code.Class

// The error classes. A Refused request was not applied and may succeed later. A Fatal one was not
// applied and would fail again. An Unknown one may have been applied.
const (
	Refused = code.ClassRefused
	Fatal   = code.ClassFatal
	Unknown = code.ClassUnknown
)

// Common error codes, for use with [errors.Is]. Package [margay.dev/wire/code] has the full list.
const (
	ErrBadRequest       = code.BadRequest
	ErrUnsupported      = code.Unsupported
	ErrUnauthenticated  = code.Unauthenticated
	ErrPermissionDenied = code.PermissionDenied
	ErrNotFound         = code.NotFound
	ErrAlreadyExists    = code.AlreadyExists
	ErrConflict         = code.Conflict
	ErrTooLarge         = code.TooLarge
	ErrTooMany          = code.TooMany
	ErrOutOfOrder       = code.OutOfOrder
	ErrCorruptBatch     = code.CorruptBatch
	ErrUnavailable      = code.Unavailable
	ErrOverloaded       = code.Overloaded
	ErrReadOnly         = code.ReadOnly
	ErrStorageFull      = code.StorageFull
	ErrBufferFull       = code.BufferFull
	ErrOutOfRange       = code.OutOfRange
	ErrCut              = code.Cut
	ErrSlowConsumer     = code.SlowConsumer
	ErrOutcomeUnknown   = code.OutcomeUnknown
	ErrTimeout          = code.Timeout
	ErrCancelled        = code.Cancelled
	ErrClosed           = code.Closed
	ErrDeleted          = code.Deleted
	ErrTakenOver        = code.TakenOver
	ErrNotANumber       = code.NotANumber
	ErrNoLongerOwner    = code.NoLongerOwner
)

// AsError returns the *Error that err is or wraps, nil for none.
func AsError(err error) *Error {
	e, _ := errors.AsType[*Error](err)
	return e
}

// inLog is [code.Error.InLog] for a result of type error.
func inLog(err error, name string) error {
	if e, ok := err.(*Error); ok { //nolint:errorlint // a copy of a wrapped one would lose its wrapper
		return e.InLog(name)
	}
	return err
}

// errorOfParts returns the error of a call that consists of independent parts, given the result of each. That is
// the first error. Its class is [Unknown] if any part was or may have been applied, because the other classes
// promise that the call changed nothing (R5).
func errorOfParts(results []*Error) *Error {
	first := cmp.Or(results...)
	if slices.ContainsFunc(results, func(e *Error) bool { return e == nil || e.Class == Unknown }) {
		return partlyApplied(first)
	}
	return first
}

// partlyApplied returns a copy of err with class [Unknown], or nil if err is nil. The original may be shared.
func partlyApplied(err *Error) *Error {
	if err == nil {
		return nil
	}
	return new(*err).WithClass(Unknown)
}

// ended converts the error of an ended context into an error of the given class.
func ended(ctx context.Context, class Class, format string, args ...any) *Error {
	c := code.Cancelled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		c = code.Timeout
	}
	return code.New(c, format+": %w", append(args, ctx.Err())...).WithClass(class)
}

// explain adds to the error of an ended wait why the client cannot reach the shards' leaders, if that is
// so. The arguments are those of [routing.Router.Unreachable]. It adds only text, because programs
// depend on the code, the class and what the error wraps.
func (c *Client) explain(err *Error, class link.Class, log batch.LogID, shards ...uint32) *Error {
	cause := c.router.Unreachable(class, log, shards...)
	if cause == nil || strings.Contains(err.Message, cause.Message) {
		return err
	}
	explained := *err
	explained.Message += "; not connected: " + cause.Message
	return &explained
}

// explain is [Client.explain] for a wait that depends on all of the publisher's pending records.
func (p *Publisher) explain(err *Error) *Error {
	routes := p.allRoutes()
	if len(routes) == 0 {
		return err
	}
	return p.c.explain(err, link.Publishing, routes[len(routes)-1].info.Log).InLog(p.name)
}

func (g *Consumer) explain(err *Error, shards ...uint32) *Error {
	return g.c.explain(err, link.Consuming, g.log, shards...).InLog(g.q.name)
}

func (s *Subscription) explain(err *Error) *Error {
	return s.c.explain(err, link.Subscribing, s.log)
}

func (w *Watch) explain(err *Error) *Error {
	return w.k.c.explain(err, link.Watching, w.r.info.Log, w.shards...)
}

// unavailable converts a transport failure into a retryable error. It omits the cause's remedy,
// which would mislead.
func unavailable(op string, err error) *Error {
	return code.New(code.Unavailable, "%s: %s", op, code.From(err).Message)
}

// gaveUp returns the error for a read that was retried until ctx ended. It keeps the code and
// details of the last failure and wraps the context's error.
func gaveUp(ctx context.Context, last *Error) *Error {
	e := *last
	if !errors.Is(last, ctx.Err()) {
		e = *code.New(last.Code, "%s (gave up: %w)", last.Message, ctx.Err())
		e.Details, e.RetryAfter = last.Details, last.RetryAfter
	}
	return e.WithClass(Refused)
}

// ErrInterrupted matches a [Status.Err] if the broker is reachable, and has reported that it cannot deliver
// at the moment, for example because the store of a tiered stream is down. The error's text has the cause.
// The subscription or consumer retries by itself.
var ErrInterrupted = errors.New("the broker has interrupted the delivery")

const (
	// interruptedCap is the longest pause of a subscription that is interrupted again and again.
	interruptedCap = 5 * time.Second
	// interruptedPause is the pause of a consumer whose shard is interrupted twice within interruptedCap.
	interruptedPause = 2 * time.Second
)

// endedByBroker returns the error of a frame that ends a delivery.
func endedByBroker(c code.Code, message string) *Error {
	if c != code.Unavailable {
		return code.New(c, "%s", message)
	}
	err := code.New(c, "%w", ErrInterrupted)
	err.Message = message
	return err
}

// pauseAfter returns how long the shard waits to rejoin after err. The caller holds Consumer.mu.
func (s *consumeShard) pauseAfter(err *Error) time.Duration {
	pause := max(s.wait.Next(), err.RetryAfter)
	if !errors.Is(err, ErrInterrupted) {
		return pause
	}
	// A single interruption may be a change of the leader, after which work should resume at once.
	if time.Since(s.interruptedAt) < interruptedCap {
		pause += interruptedPause
	}
	s.interruptedAt = time.Now()
	return pause
}
