// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"log/slog"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// sampledPerSecond limits the log lines that unauthenticated or faulty clients can cause.
const sampledPerSecond = 10

// connIDs generates short connection ids. A random prefix distinguishes runs of the node.
type connIDs struct {
	run  string
	last atomic.Uint64
}

func newConnIDs() *connIDs {
	b := make([]byte, 2)
	_, _ = rand.Read(b) // never fails
	return &connIDs{run: hex.EncodeToString(b)}
}

func (c *connIDs) next() string { return c.run + "-" + strconv.FormatUint(c.last.Add(1), 10) }

// sampler limits events per second and counts those it suppresses.
type sampler struct {
	mu     sync.Mutex
	second int64
	left   int
	hidden uint64
}

// take reports whether to log an event, and how many were suppressed before it.
func (s *sampler) take(now time.Time) (ok bool, hidden uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if second := now.Unix(); second != s.second {
		s.second, s.left = second, sampledPerSecond
	}
	if s.left == 0 {
		s.hidden++
		return false, 0
	}
	s.left--
	hidden, s.hidden = s.hidden, 0
	return true, hidden
}

// sampled logs, with a rate limit, an event that clients can trigger.
func (s *Server) sampled(l *slog.Logger, level slog.Level, msg string, args ...any) {
	ok, hidden := s.logSampler.take(s.cfg.Wall())
	if !ok {
		return
	}
	if hidden > 0 {
		args = append(args, "more_not_shown", hidden)
	}
	l.Log(context.Background(), level, msg, args...)
}

// named assigns the connection's id and logger.
func (c *conn) named() {
	c.id = c.srv.ids.next()
	c.log.Store(c.srv.log.With("conn", c.id, "remote", c.c.RemoteAddr().String()))
}

// known adds the authenticated subject to the connection's logger.
func (c *conn) known(subject string) {
	if old := c.claims.Load(); old != nil && old.Subject == subject {
		return // a renewed token for the same subject
	}
	l := c.srv.log.With("conn", c.id, "remote", c.c.RemoteAddr().String(), "subject", subject)
	c.log.Store(l)
	l.Debug("authenticated")
}

// ended logs why a connection ended, at debug level unless authentication failed.
func (c *conn) ended() {
	why := code.From(c.c.Err())
	switch {
	case why == nil:
	case why.Code == code.Unauthenticated:
		c.srv.sampled(c.log.Load(), slog.LevelInfo, "connection closed", "reason", why.Code.Error(), "message", why.Message)
	default:
		c.log.Load().Debug("connection closed", "reason", why.Code.Error(), "message", why.Message)
	}
}

// subscriptionEnded logs the end of a subscription, at debug level for routine causes.
func (c *conn) subscriptionEnded(log batch.LogID, end *wire.End) {
	level, reason := slog.LevelInfo, end.Code.Error()
	switch end.Code {
	case 0:
		level, reason = slog.LevelDebug, "done"
	case code.ShuttingDown, code.Opening, code.Deleted, code.Cancelled:
		level = slog.LevelDebug
	default:
		if c.c.Err() != nil { // the connection's own end is logged with the cause
			level = slog.LevelDebug
		}
	}
	c.log.Load().Log(context.Background(), level, "subscription ended", "log", log, "reason", reason, "message", end.Message)
}
