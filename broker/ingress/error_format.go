// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	// raisePause is the time after a failed rise in which no error reply waits for another.
	raisePause = 30 * time.Second
	// risePoll is the interval at which a broker looks for the news of a rise.
	risePoll = 10 * time.Millisecond
)

// formatRise lets a broker's lanes share one request for a format version.
type formatRise struct {
	mu      sync.Mutex
	running bool
	retryAt time.Time
}

func (r *formatRise) paused() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return time.Now().Before(r.retryAt)
}

// begin reports whether the caller is to make the request. It must then call end.
func (r *formatRise) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.running {
		return false
	}
	r.running = true
	return true
}

func (r *formatRise) end(failed bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.running = false
	if failed {
		r.retryAt = time.Now().Add(raisePause)
	}
}

// errorFormat implements [queue.FormatRaiser] for the lanes of a connection.
type errorFormat struct{ conn *conn }

func (e errorFormat) Due() bool {
	s := e.conn.srv
	return s.belowFormat(control.FormatErrorReplies) && !s.errorRise.paused()
}

func (e errorFormat) Go(f func()) { e.conn.lanes.Go(f) }

func (e errorFormat) Raise(ctx context.Context) {
	s := e.conn.srv
	limited, cancel := context.WithTimeout(ctx, raiseWithin)
	defer cancel()
	for e.Due() {
		if s.errorRise.begin() {
			err := s.raiseForErrors(limited)
			failed := err != nil && ctx.Err() == nil // if only this lane has ended, another one asks
			s.errorRise.end(failed)
			if failed {
				e.conn.log.Load().Warn("failed to raise the format version; callers get error replies as rejections", "error", err)
			}
			return
		}
		if !wait.Sleep(limited, risePoll) {
			return
		}
	}
}

// raiseForErrors returns once this broker's shards may store error replies.
func (s *Server) raiseForErrors(ctx context.Context) error {
	if err := s.needFormat(ctx, control.FormatErrorReplies, "an error reply"); err != nil {
		return err
	}
	for s.belowFormat(control.FormatErrorReplies) {
		if !wait.Sleep(ctx, risePoll) {
			return ctx.Err()
		}
	}
	return nil
}
