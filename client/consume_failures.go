// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire/code"
)

// This file logs a consumer's failures. A line never has a message's key, value or headers.

// log writes a line about a message.
func (h *handler) log(level slog.Level, text string, m *Message, args ...any) {
	args = append([]any{"queue", h.g.q.name, "group", h.g.group, "message", m.ID().String(), "attempt", m.Attempt}, args...)
	h.g.c.cfg.logger.Log(h.ctx, level, text, args...) //nolint:sloglint // the callers pass constants
}

// panicError is the result of a handler that has panicked.
type panicError struct{ value any }

func (p panicError) Error() string { return fmt.Sprintf("panic: %v", p.value) }

// logFailedAttempt logs the failure with which the handler has nacked m.
func (h *handler) logFailedAttempt(m *Message, cause error) {
	switch {
	case !h.g.c.cfg.logger.Enabled(h.ctx, slog.LevelError): // spare a silent client the query
	case h.g.isLastAttempt(h.ctx, m):
		h.logDeadLetter(m, cause)
	case errors.As(cause, new(panicError)): // it was logged with its stack
	default:
		h.log(slog.LevelWarn, "a message's attempt failed", m, "error", cause)
	}
}

func (h *handler) logDeadLetter(m *Message, cause error) {
	h.log(slog.LevelError, "a message becomes a dead letter", m, "error", cause)
}

// attemptLimitAge is how long a consumer uses the result of a query for [GroupConfig.MaxAttempts].
const attemptLimitAge = 10 * time.Second

// attemptLimit caches [GroupConfig.MaxAttempts], which neither a delivery nor a settlement's response has.
type attemptLimit struct {
	gate   chan struct{} // capacity 1; guards the other fields, and is held during a query
	max    int           // 0 if unlimited or unknown
	readAt time.Time
}

// isLastAttempt reports whether m is known to have no further attempt. It may wait briefly for a broker.
func (g *Consumer) isLastAttempt(ctx context.Context, m *Message) bool {
	limit := &g.attempts
	limit.gate <- struct{}{}
	defer func() { <-limit.gate }()
	if time.Since(limit.readAt) >= attemptLimitAge {
		ctx, cancel := context.WithTimeout(ctx, g.c.router.Waits().Patience())
		defer cancel()
		if state, err := g.q.groupState(ctx, g.log, m.Shard, g.group); err == nil {
			limit.max = int(state.Settings.MaxAttempts)
		}
		limit.readAt = time.Now() // after a failure too, or a silent broker would delay every job
	}
	return limit.max > 0 && m.Attempt >= limit.max
}

// noteLostClaim reports that a handler was cancelled because its claim had ended.
func (h *handler) noteLostClaim(m *Message) {
	h.log(slog.LevelWarn, "a running message lost its claim; another consumer may have it", m)
	h.g.mu.Lock()
	defer h.g.mu.Unlock()
	h.g.noteUnsettled(code.New(code.NoLongerOwner, "message %s of %s lost its claim while it ran", m.ID(), h.g.q.name))
}

// noteRefusals reports the settlements of a finished frame that have failed. The caller holds mu.
func (g *Consumer) noteRefusals(f *settle.Flight) {
	n, err := f.LostResults()
	if n == 0 {
		return
	}
	g.c.cfg.logger.Warn("settlements failed; their messages may run again",
		"queue", g.q.name, "group", g.group, "shard", f.Shard, "count", n, "error", err)
	g.noteUnsettled(code.New(err.Code, "settle %d messages of %s: %w", n, g.q.name, err).WithClass(err.Class))
}

// noteUnsettled keeps the first failure of a drain for [Queue.Work]. The caller holds mu.
func (g *Consumer) noteUnsettled(err *Error) {
	if g.buffer.Draining() {
		g.unsettled = cmp.Or(g.unsettled, err)
	}
}
