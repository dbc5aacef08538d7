// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
)

// repeatAfter is how often one of Raft's errors is logged. It repeats them for each attempt.
const repeatAfter = time.Minute

// newLogger passes Raft's messages on: local faults as warnings, and the rest for debugging.
func newLogger(to *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(&logSink{to: to, logged: map[string]time.Time{}})
	return l
}

type logSink struct {
	to     *slog.Logger
	mu     sync.Mutex
	logged map[string]time.Time // by message; Raft has a fixed set of them
}

func (s *logSink) Accept(_ string, level hclog.Level, message string, args ...any) {
	as := slog.LevelDebug
	switch {
	case message == "entering leader state":
		as = slog.LevelInfo
	case level >= hclog.Error && !routine(message) && s.due(message):
		as = slog.LevelWarn
	}
	if s.to.Enabled(context.Background(), as) {
		s.to.Log(context.Background(), as, "catalog replication", "event", message, "detail", fmt.Sprintf("%v", args))
	}
}

// routine reports whether an error only means that a member is new, down or stopping. The broker and
// the instance log that in their own words.
func routine(message string) bool {
	return slices.Contains([]string{
		"failed to appendEntries to", "failed to heartbeat to", "failed to make requestVote RPC", "failed to get log",
		"failed to send snapshot to", "failed to install snapshot", "failed to decode incoming command",
		"failed to accept connection", "failed to flush response", "peer has newer term, stopping replication",
	}, message)
}

func (s *logSink) due(message string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.logged[message]) < repeatAfter {
		return false
	}
	s.logged[message] = time.Now()
	return true
}
