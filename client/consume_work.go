// SPDX-License-Identifier: Apache-2.0

package client

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// DefaultGracePeriod is the default for [GracePeriod]. It ends before the 30 s that Kubernetes allows a pod.
const DefaultGracePeriod = 25 * time.Second

// GracePeriod sets how long [Queue.Work] lets running jobs finish after its context has ended. It must be
// positive. The default is [DefaultGracePeriod].
func GracePeriod(d time.Duration) ConsumeOption {
	return consumeOption(func(c *consumeConfig) { c.grace = d })
}

// Work runs a worker until ctx ends. It joins the group as [Queue.Consume] does, and calls h for each
// message, on [Concurrency] goroutines. The result of h settles the message: nil acks it, and an error or
// a panic fails the attempt. [Consumer.Handle] has the details. Failures are logged; see [WithLogger].
//
//	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
//	defer stop()
//	return c.Queue("emails").Work(ctx, "mailers", send, client.Concurrency(8))
//
// [QueueOf.Work] also decodes the jobs.
//
// When ctx ends, Work releases the prefetched jobs, and lets the running ones finish. A handler's context
// has the values of ctx, but ends only after the [GracePeriod], at the [TimeLimit], or with its claim. Work
// returns nil if all of those jobs are durably settled, and their handlers have returned. After the grace
// period it releases the rest, and returns [ErrTimeout] without waiting for their handlers.
//
// Work outlasts restarts and failovers. It returns an error before ctx ends only if it cannot join the
// group, or if the consumer ends, as when the group is deleted or the client is closed.
func (q *Queue) Work(ctx context.Context, group string, h Handler, opts ...ConsumeOption) error {
	if h == nil {
		return code.New(code.BadRequest, "work on %s: the handler is nil", q.name)
	}
	g, err := q.Consume(ctx, group, fitConcurrency(opts)...)
	if err != nil {
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			return nil // no job has started
		}
		return err
	}
	jobs := context.WithoutCancel(ctx)
	handled := make(chan struct{})
	var handleErr error
	go func() { // it outlives Work only if a handler outlives the grace period
		defer close(handled)
		handleErr = g.handle(jobs, ctx, g.cfg.concurrency, h)
	}()
	var cause error // why the worker stops before ctx has ended
	select {
	case <-ctx.Done():
	case <-g.over:
		cause = g.endedBy()
	case <-handled:
		if ctx.Err() == nil {
			cause = handleErr
		}
	}
	grace, cancel := context.WithTimeout(jobs, g.cfg.grace)
	defer cancel()
	err = g.finishJobs(grace, handled)
	if cause != nil {
		return cause
	}
	return err
}

// fitConcurrency raises the default of [MaxInFlight] to the concurrency, which it would otherwise limit.
func fitConcurrency(opts []ConsumeOption) []ConsumeOption {
	cfg := defaultConsumeConfig()
	for _, o := range opts {
		o.applyConsume(&cfg)
	}
	limit := min(max(cfg.concurrency, DefaultMaxInFlight), wire.MaxInFlight)
	return append([]ConsumeOption{MaxInFlight(limit)}, opts...)
}

// finishJobs drains and closes a worker's consumer. handled is closed when all handlers have returned.
func (g *Consumer) finishJobs(grace context.Context, handled <-chan struct{}) error {
	// Drain would end the context of a handler that has settled its own message, so it has to wait.
	g.stopReceiving()
	select {
	case <-handled:
	case <-grace.Done():
		_ = g.Drain(grace) // its error would name neither the cause nor the option
		return g.explain(ended(grace, Refused,
			"work on %s: handlers of group %s were still running after the GracePeriod of %v; their unsettled jobs were released",
			g.q.name, g.group, g.cfg.grace))
	}
	if err := g.Drain(grace); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case g.buffer.Out() > 0: // the consumer has ended before its jobs
		return g.err
	case g.unsettled != nil: // Drain leaves these to callers that hold the Settlement
		return g.unsettled
	default:
		return nil
	}
}

// endedBy returns the error that has ended the consumer.
func (g *Consumer) endedBy() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return orNil(g.err)
}

// JSON returns a handler that decodes the message's value with [encoding/json], and calls fn. It is
// [QueueOf.Handler] without a handle, and treats bad values and a cache's tombstones in the same way.
func JSON[T any](fn func(ctx context.Context, m *Message, value T) error) Handler {
	return coder[T]{}.handler(fn)
}

func (c coder[T]) handler(fn func(context.Context, *Message, T) error) Handler {
	if fn == nil {
		return nil // Work and Handle refuse it before any attempt fails
	}
	return func(ctx context.Context, m *Message) error {
		if m.Value == nil && !isPointer[T]() && m.g != nil && m.g.onCache {
			return nil // deletions and expiries are routine, and would fill the dead letters
		}
		var value T
		if err := c.decode(m.Value, &value); err != nil {
			return RejectMessage(&decodeError{err.Unwrap(), reflect.TypeFor[T]()})
		}
		return fn(ctx, m, value)
	}
}

// decodeError is the reason for which a typed handler rejects a value.
type decodeError struct {
	err  error
	into reflect.Type
}

func (e *decodeError) Error() string { return e.err.Error() }
func (e *decodeError) Unwrap() error { return e.err }

// LogValue omits the decoder's message, which may quote the value.
func (e *decodeError) LogValue() slog.Value {
	return slog.StringValue("the value does not decode into " + e.into.String() + "; the dead letter has the reason")
}
