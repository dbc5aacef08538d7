// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"
	"slices"
	"sync"
	"time"

	"margay.dev/broker/internal/shards/shardloop"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// inbox queues the work for a shard's loop. It is safe for concurrent use, but only the loop may
// drain it.
type inbox struct {
	shard uint32          // the shard's index, for errors
	wake  shardloop.Waker // requests a turn of the shard's replica
	lease Lease
	// simulated is the core in a simulation, where waiting for the loop would block the only goroutine.
	simulated *shard.Core

	mu        sync.Mutex
	publishes []*Request
	events    []posted
	asks      []func(*shard.Core) // functions passed to Ask
	bytes     int                 // size of the queued publishes and events
	closed    *code.Error         // why new work is refused

	last Round // the previous round, whose slices are reused
}

// Submit queues a publish. It never blocks; it returns an error if the inbox is full.
func (s *Shard) Submit(r *Request) *code.Error {
	if err := s.lease.Admit(); err != nil {
		return err
	}
	return s.inbox.addPublish(r)
}

// Ask runs f on the shard's loop, where the core may be read.
func (s *Shard) Ask(ctx context.Context, f func(*shard.Core)) error { return s.inbox.Ask(ctx, f) }

// Ask implements [shardloop.Inbox].
func (in *inbox) Ask(ctx context.Context, f func(*shard.Core)) error {
	done := make(chan error, 1)
	ask := func(c *shard.Core) {
		if err := in.lease.Check(); err != nil { // on the loop, because the wait for it may be long
			done <- err
			return
		}
		f(c)
		done <- nil
	}
	if in.simulated != nil {
		if err := in.closedBy(); err != nil {
			return err
		}
		ask(in.simulated)
		return <-done
	}
	if err := in.addAsk(ask); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (in *inbox) addPublish(r *Request) *code.Error {
	n := len(r.Buffer)
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed != nil {
		return in.closed
	}
	// An empty inbox takes a request of any size, which could otherwise never succeed.
	if in.bytes > 0 && (in.bytes+n > maxInboxBytes || len(in.publishes) >= maxInbox) {
		return code.New(code.Overloaded, "the inbox (request queue) of shard %d is full: %d bytes are waiting to be written", in.shard, in.bytes).Retry(50 * time.Millisecond)
	}
	in.publishes = append(in.publishes, r)
	in.bytes += n
	in.kick()
	return nil
}

// Post implements [shardloop.Inbox].
func (in *inbox) Post(event shard.Event, to shardloop.Waiter) *code.Error {
	if err := in.admit(event); err != nil {
		return err
	}
	return in.addEvent(posted{event, to})
}

// admit refuses a client's event that the shard cannot commit at present.
func (in *inbox) admit(event shard.Event) *code.Error {
	if err := in.lease.Admit(); err != nil && fromClient(event) {
		return err
	}
	return nil
}

func (in *inbox) addEvent(p posted) *code.Error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed != nil {
		return in.closed
	}
	n := sizeOfEvent(p.event)
	if len(in.events) >= maxInbox || (n > 0 && in.bytes > 0 && in.bytes+n > maxInboxBytes) {
		return code.New(code.Overloaded, "the inbox (request queue) of shard %d is full: %d requests are queued", in.shard, len(in.events)).Retry(50 * time.Millisecond)
	}
	in.events = append(in.events, p)
	in.bytes += n
	in.kick()
	return nil
}

// addSessions reports connected sessions to a shard that does not serve yet. The limits do not apply.
func (in *inbox) addSessions(ids []uint64) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, id := range ids {
		in.events = append(in.events, posted{event: shard.LastAlive{ID: id}})
	}
}

func (in *inbox) addAsk(ask func(*shard.Core)) *code.Error {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed == nil && len(in.asks) >= maxInbox { // the loop is blocked, and callers have timed out
		return code.New(code.Overloaded, "the shard has too many pending queries").Retry(time.Second)
	}
	if in.closed == nil {
		in.asks = append(in.asks, ask)
		in.kick()
	}
	return in.closed
}

// kick makes the shard's loop take another turn.
func (in *inbox) kick() { in.wake.Signal() }

// close refuses new work. The first reason applies.
func (in *inbox) close(why *code.Error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.closed == nil {
		in.closed = why
	}
	in.kick()
}

// closedBy returns the reason given to close, or nil.
func (in *inbox) closedBy() *code.Error {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.closed
}

// drain removes all events and asks, and publishes of up to limit bytes. It removes at least one
// publish if there is any.
func (in *inbox) drain(limit int) Round {
	in.mu.Lock()
	defer in.mu.Unlock()
	n, size := 0, 0
	for n < len(in.publishes) && (n == 0 || size+len(in.publishes[n].Buffer) <= limit) {
		size += len(in.publishes[n].Buffer)
		n++
	}
	for i := range in.events {
		size += sizeOfEvent(in.events[i].event)
	}
	in.bytes -= size
	// Swapping two slices avoids an allocation per round.
	in.last.publishes, in.publishes = in.publishes, append(in.last.publishes[:0], in.publishes[n:]...)
	in.last.events, in.events = in.events, in.last.events[:0]
	r := Round{publishes: in.last.publishes[:n], events: in.last.events, asks: in.asks}
	in.asks = nil
	return r
}

// releaseRound releases the last round, so that an idle shard keeps no request buffers alive.
func (in *inbox) releaseRound() {
	clear(in.last.publishes)
	clear(in.last.events)
}

// refuse removes all publishes and the events that match, and appends an error response for each
// to responses. It also removes and returns the asks.
func (in *inbox) refuse(why *code.Error, match func(shard.Event) bool, responses []shard.Answer) ([]shard.Answer, []func(*shard.Core)) {
	in.mu.Lock()
	defer in.mu.Unlock()
	for _, r := range in.publishes {
		in.bytes -= len(r.Buffer)
		responses = append(responses, shard.Answer{To: r, Err: why})
	}
	in.events = slices.DeleteFunc(in.events, func(p posted) bool {
		if !match(p.event) {
			return false
		}
		in.bytes -= sizeOfEvent(p.event)
		responses = append(responses, shard.Answer{To: p.to, Err: why})
		return true
	})
	asks := in.asks
	in.publishes, in.asks = nil, nil
	return responses, asks
}

// more reports whether anything has arrived since the last drain.
func (in *inbox) more() bool {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.publishes) > 0 || len(in.events) > 0 || len(in.asks) > 0 || in.closed != nil
}

// size returns the number and the bytes of the queued requests.
func (in *inbox) size() (requests, bytes int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	return len(in.publishes) + len(in.events), in.bytes
}
