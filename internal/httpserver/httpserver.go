// SPDX-License-Identifier: Apache-2.0

// Package httpserver holds what Margay's HTTP servers share: the log of [net/http], and the
// addresses of callers behind a proxy.
package httpserver

import (
	"context"
	"log"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"
)

// warnEvery bounds the warnings that unauthenticated callers can cause.
const warnEvery = time.Minute

// ErrorLog returns a value for [net/http.Server.ErrorLog]. It logs panics as errors. It logs a caller
// without TLS 1.3 and a failure to accept as warnings, at most one a minute, and all else at debug.
func ErrorLog(to *slog.Logger) *log.Logger { return log.New(&errorLog{to: to}, "", 0) }

type errorLog struct {
	to     *slog.Logger
	warned atomic.Pointer[time.Time]
}

func (l *errorLog) Write(p []byte) (int, error) {
	text, level := strings.TrimSpace(string(p)), slog.LevelDebug
	switch {
	case strings.HasPrefix(text, "http: panic serving"), strings.HasPrefix(text, "http2: panic serving"):
		level = slog.LevelError
	case strings.Contains(text, "client offered only unsupported versions") && l.mayWarn():
		text, level = text+"; enable TLS 1.3 in the client or proxy", slog.LevelWarn
	case strings.HasPrefix(text, "http: Accept error") && l.mayWarn():
		level = slog.LevelWarn
	}
	l.to.Log(context.Background(), level, text)
	return len(p), nil
}

func (l *errorLog) mayWarn() bool {
	last := l.warned.Load()
	return (last == nil || time.Since(*last) >= warnEvery) && l.warned.CompareAndSwap(last, new(time.Now()))
}

// MaxHeaderBytes bounds the request line and the headers at a port that serves the gateway. A
// record's key, shard key and headers are query parameters, and percent-encoding triples them, so
// the largest record needs 72 KiB in addition to its token.
const MaxHeaderBytes = 128 << 10
