// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Submit queues a publish. It never blocks; it returns an error if the inbox is full.
func (s *Shard) Submit(r *Request) *code.Error {
	if err := s.admit(); err != nil {
		return err
	}
	n := len(r.Buffer)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed != nil {
		return s.closed
	}
	if s.bytes > 0 && (s.bytes+n > maxInboxBytes || len(s.inbox) >= maxInbox) {
		return code.New(code.Overloaded, "the inbox (request queue) of shard %d is full: %d bytes are waiting to be written", s.Ref.Shard, s.bytes).Retry(50 * time.Millisecond)
	}
	s.inbox = append(s.inbox, r)
	s.bytes += n
	s.kick()
	return nil
}

// Ask runs f on the shard's goroutine, where the core may be read.
func (s *Shard) Ask(ctx context.Context, f func(*shard.Core)) error {
	done := make(chan error, 1)
	ask := func(c *shard.Core) {
		if err := s.CheckLease(); err != nil {
			done <- err
			return
		}
		f(c)
		done <- nil
	}
	s.mu.Lock()
	if s.closed != nil {
		defer s.mu.Unlock()
		return s.closed
	}
	if s.host.stepped != nil { // waiting would deadlock the simulation's only goroutine
		defer s.mu.Unlock()
		ask(s.core)
		return <-done
	}
	s.asks = append(s.asks, ask)
	s.kick()
	s.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Shard) kick() { signal(s.wake) }

// close refuses new requests and asks the shard to stop.
func (s *Shard) close(why *code.Error) {
	s.mu.Lock()
	if s.closed == nil {
		s.closed = why
	}
	s.kick()
	s.mu.Unlock()
}

// drain takes from the inbox as much as one write may hold.
func (s *Shard) drain() ([]*Request, []func(*shard.Core), *code.Error) {
	limit := maxRound
	if s.lead != nil && !s.cfg.Memory {
		limit = s.host.space.replicatedRound()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	asks := s.asks
	s.asks = nil
	s.took = append(s.took, s.events...)
	for i := range s.events {
		s.bytes -= sizeOfEvent(s.events[i].event)
	}
	clear(s.events)
	s.events = s.events[:0]
	n, size := 0, 0
	for n < len(s.inbox) && (n == 0 || size+len(s.inbox[n].Buffer) <= limit) {
		size += len(s.inbox[n].Buffer)
		n++
	}
	// Swapping two slices avoids an allocation per round.
	s.round, s.inbox = s.inbox, append(s.round[:0], s.inbox[n:]...)
	s.bytes -= size
	return s.round[:n], asks, s.closed
}

// more reports whether anything has arrived since the last drain.
func (s *Shard) more() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.inbox) > 0 || len(s.events) > 0 || len(s.asks) > 0 || s.closed != nil
}
