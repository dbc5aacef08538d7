// SPDX-License-Identifier: Apache-2.0

package client

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"margay.dev/client/internal/settle"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file logs a consumer's failures and stalls. A line never has a message's key, value or headers.

// log writes a line about a message.
func (h *handler) log(level slog.Level, text string, m *Message, args ...any) {
	args = append([]any{"queue", h.g.q.name, "group", h.g.group, "message", m.ID().String(), "attempt", m.Attempt}, args...)
	h.g.c.cfg.logger.Log(h.ctx, level, text, args...)
}

// maxLoggedText is how many bytes of a handler's error or panic are logged.
const maxLoggedText = 2 << 10

// clip shortens an application's text for the log.
func clip(text string) string {
	if len(text) <= maxLoggedText {
		return text
	}
	return fmt.Sprintf("%s... (%d bytes)", strings.ToValidUTF8(text[:maxLoggedText], ""), len(text))
}

// logCrash logs a call that has not returned. p is the value of its panic, or nil after [runtime.Goexit].
func (h *handler) logCrash(m *Message, p any) *failure {
	text := "the handler called runtime.Goexit"
	if p != nil {
		text = describePanic(p)
	}
	h.log(slog.LevelError, "message handler panicked", m, "panic", text, "stack", string(debug.Stack()))
	return &failure{op: wire.SettleNack, reason: "panic: " + text, logged: "panic: " + text, crashed: true}
}

func describePanic(p any) (text string) {
	defer func() {
		if recover() != nil { // fmt survives one panic in a value's method, but not a nested one
			text = fmt.Sprintf("a value of type %T", p)
		}
	}()
	return clip(fmt.Sprint(p))
}

// logFailedAttempt logs the failure with which the handler has nacked m.
func (h *handler) logFailedAttempt(m *Message, f *failure) {
	switch {
	case !h.g.c.cfg.logger.Enabled(h.ctx, slog.LevelError): // spare a silent client the query
	case h.g.isLastAttempt(h.ctx, m):
		h.logDeadLetter(m, f)
	case f.crashed: // it was logged with its stack
	default:
		h.log(slog.LevelWarn, "a message's attempt failed", m, "error", f.logged)
	}
}

func (h *handler) logDeadLetter(m *Message, f *failure) {
	h.log(slog.LevelError, "a message becomes a dead letter", m, "error", f.logged)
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

// noteRefusals reports the failed settlements of the finished frames, in one line. The caller holds mu.
func (g *Consumer) noteRefusals(done []*settle.Flight) {
	var count int
	var first MessageID
	var cause *Error
	for _, f := range done {
		n, offset, err := f.LostResults()
		if n > 0 && count == 0 {
			first, cause = MessageID{f.Shard, offset}, err
		}
		count += n
	}
	if count == 0 {
		return
	}
	g.warn("settlements failed; their messages may run again", "message", first.String(), "count", count, "error", cause)
	g.noteUnsettled(code.New(cause.Code, "settle %d messages of %s: %w", count, g.q.name, cause).WithClass(cause.Class))
}

// noteUnsettled keeps the first failure of the consumer's drain or end for [Queue.Work]. The caller holds mu.
func (g *Consumer) noteUnsettled(err *Error) {
	// Work may see its context end first, although the consumer has ended too.
	if g.buffer.Draining() || g.err != nil {
		g.unsettled = cmp.Or(g.unsettled, err)
	}
}

// warn writes a line about the consumer.
func (g *Consumer) warn(text string, args ...any) {
	g.c.cfg.logger.Warn(text, append([]any{"queue", g.q.name, "group", g.group}, args...)...)
}

// stallCheck is the interval at which Handle looks for reasons why its workers make no progress.
const stallCheck = 10 * time.Second

// stall counts the consecutive checks that have found a condition.
type stall int

// advance records a check, and reports whether it is the second in a row to find the condition.
func (s *stall) advance(found bool) bool {
	if !found {
		*s = 0
		return false
	}
	*s++
	return *s == 2
}

// logStalls logs each lasting reason why the n workers make no progress once, until ctx ends.
func (h *handler) logStalls(ctx context.Context, n int) {
	g := h.g
	g.mu.Lock()
	shards := g.shards
	g.mu.Unlock()
	for _, s := range shards {
		h.noteFailure(s.ID()) // an earlier worker may have reached the limit of dead letters
	}
	var stuck, interrupted, unconfirmed stall
	var pending []*settle.Flight // the unconfirmed frames when the count in unconfirmed began
	// A ticker keeps the interval even if a query waits for a silent broker.
	ticker := time.NewTicker(stallCheck)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		if stuck.advance(int(h.overdue.Load()) == n) {
			g.warn("no job can start, because every handler still runs after its time limit", "handlers", n)
		}
		cause := g.interruption()
		if interrupted.advance(cause != nil) {
			g.warn("delivery is interrupted; the worker keeps trying to rejoin", "error", cause)
		}
		g.mu.Lock()
		pending = slices.DeleteFunc(pending, (*settle.Flight).Ended)
		if len(pending) == 0 {
			pending, unconfirmed = g.buffer.Flights(), 0
		}
		g.mu.Unlock()
		if unconfirmed.advance(len(pending) > 0) {
			g.warn("settlements are unconfirmed; the shard may be unreachable, read-only, without a quorum or on a full disk", "shard", pending[0].Shard)
		}
		if unconfirmed < 2 && g.c.cfg.logger.Enabled(ctx, slog.LevelWarn) { // a dead letter counts once it is confirmed
			h.logDeadLimits(ctx)
		}
	}
}

// interruption returns the latest reason why a running consumer lacks a shard, or nil if it lacks none.
func (g *Consumer) interruption() error {
	st := g.lastStatus.Load()
	if st == nil || g.endedBy() != nil || g.allJoined() {
		return nil //nolint:nilerr // the end of a consumer is no interruption
	}
	return st.Err
}

// noteFailure records that a shard may have a further dead letter.
func (h *handler) noteFailure(shard uint32) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.failedAt == nil {
		h.failedAt = map[uint32]time.Time{}
	}
	h.failedAt[shard] = time.Now()
}

// logDeadLimits logs the shards that have reached their limit of dead letters. No frame reports that, so it
// asks each shard once after its failures have ceased. A worker without failures thus does not poll.
func (h *handler) logDeadLimits(ctx context.Context) {
	g := h.g
	h.mu.Lock()
	failedAt := maps.Clone(h.failedAt)
	h.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stallCheck)
	defer cancel()
	for shard, at := range failedAt {
		if time.Since(at) < stallCheck {
			continue
		}
		state, err := g.q.groupState(ctx, g.log, shard, g.group)
		if err != nil && err.Class != Fatal {
			return // the next check asks again
		}
		if err == nil && state.Held == HeldDeadLetters {
			g.warn("delivery has stopped at the limit of dead letters; redrive or discard them", "shard", shard, "limit", state.Settings.MaxDead)
		}
		h.mu.Lock()
		if h.failedAt[shard].Equal(at) {
			delete(h.failedAt, shard)
		}
		h.mu.Unlock()
	}
}
