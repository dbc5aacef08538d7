// SPDX-License-Identifier: Apache-2.0

// Package logs bounds the rate of a client's log.
package logs

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"
)

// At most Burst lines with the same message pass in each Period.
const (
	Burst  = 10
	Period = 10 * time.Second
)

// Limiter counts the lines beyond [Burst], and logs their number when the period ends. Messages must be
// constants. Debug lines are not limited. It is safe for concurrent use.
type Limiter struct {
	target    *slog.Logger
	reporting sync.WaitGroup // counts the timer

	mu      sync.Mutex
	started time.Time // start of the current period
	lines   map[kind]int
	timer   *time.Timer // ends a period in which a line was suppressed; nil in any other
	closed  bool
}

// kind is what the lines that share a limit have in common.
type kind struct {
	message string
	level   slog.Level
}

// New returns a limiter that writes to target. If that is nil, it writes to the current [slog.Default].
func New(target *slog.Logger) *Limiter { return &Limiter{target: target, lines: map[kind]int{}} }

// Logger returns a logger whose lines are limited.
func (l *Limiter) Logger() *slog.Logger { return slog.New(handler{l, l.targetHandler}) }

func (l *Limiter) targetHandler() slog.Handler {
	if l.target == nil {
		return slog.Default().Handler() // a program may set it after connecting
	}
	return l.target.Handler()
}

// admit counts a line, and reports whether it may be written.
func (l *Limiter) admit(k kind) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.timer == nil && time.Since(l.started) >= Period {
		l.started = time.Now()
		clear(l.lines)
	}
	l.lines[k]++
	if l.lines[k] <= Burst {
		return true
	}
	if l.timer == nil && !l.closed {
		l.reporting.Add(1)
		l.timer = time.AfterFunc(Period-time.Since(l.started), l.report)
	}
	return false
}

// report ends the period, and logs the number of suppressed lines of each kind.
func (l *Limiter) report() {
	defer l.reporting.Done()
	l.mu.Lock()
	lines := l.lines
	l.lines, l.timer, l.started = map[kind]int{}, nil, time.Now()
	l.mu.Unlock()
	logger := slog.New(l.targetHandler())
	for k, all := range lines {
		if all > Burst {
			logger.Log(context.Background(), k.level, "similar log lines were suppressed", "line", k.message, "count", all-Burst)
		}
	}
}

// Close reports the suppressed lines at once. Later lines are still limited, but their number is not reported.
func (l *Limiter) Close() {
	l.mu.Lock()
	l.closed = true
	stopped := l.timer != nil && l.timer.Stop()
	l.mu.Unlock()
	if stopped {
		l.report()
	}
	l.reporting.Wait()
}

// handler passes the lines that its limiter admits to next.
type handler struct {
	limiter *Limiter
	next    func() slog.Handler
}

func (h handler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.next().Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelInfo && !h.limiter.admit(kind{r.Message, r.Level}) {
		return nil
	}
	return h.next().Handle(ctx, r)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return handler{h.limiter, func() slog.Handler { return h.next().WithAttrs(slices.Clone(attrs)) }}
}

func (h handler) WithGroup(name string) slog.Handler {
	return handler{h.limiter, func() slog.Handler { return h.next().WithGroup(name) }}
}
