// SPDX-License-Identifier: Apache-2.0

// Package tap relays the frames between an application and a single node, and lets an [Observer] hold or
// drop each operation. It serves `margay cluster sweep` and the traps of margaytest.
//
// A tap does only what a network or a broker may do, so a correct application cannot tell it from those.
// It never reorders a shard's frames. If it drops one, it ends the connection or reports an unknown outcome.
//
// A [Tap] has a link for each connection of the application, and a link has a relay for each lane. The
// application's side is "down", and the broker's is "up".
package tap

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Config describes a tap. Only Address is optional.
type Config struct {
	// Listeners accept the application's connections. The tap closes them.
	Listeners []session.Listener
	// Dial connects to the node.
	Dial func(context.Context) (session.Conn, error)
	// Address replaces the node's in the routes that it sends, so that no client bypasses the tap.
	Address  string
	Observer Observer
}

// Tap relays an application's connections. Its methods are safe for concurrent use.
type Tap struct {
	cfg     Config
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	links    map[*link]struct{}
	logs     map[batch.LogID]logInfo // logs that a lookup has described, on any connection
	named    map[uint64]bool         // producers whose state the application has asked for
	withheld map[producerShard]withheldBatch
	unknown  map[externalWrite]bool // publishes whose next repeat is unknown too
}

// Start starts a tap. The caller must call [Tap.Close].
func Start(cfg Config) *Tap {
	ctx, cancel := context.WithCancel(context.Background())
	t := &Tap{
		cfg: cfg, cancel: cancel, links: map[*link]struct{}{}, logs: map[batch.LogID]logInfo{},
		named: map[uint64]bool{}, withheld: map[producerShard]withheldBatch{}, unknown: map[externalWrite]bool{},
	}
	for _, listener := range cfg.Listeners {
		t.running.Go(func() {
			for {
				down, err := listener.Accept(ctx)
				if err != nil {
					return
				}
				t.running.Go(func() { t.serve(ctx, down) })
			}
		})
	}
	return t
}

// Close ends all connections as a failed network does. It waits for the calls of the observer to return.
func (t *Tap) Close() {
	t.Sever()()
	t.cancel()
	for _, listener := range t.cfg.Listeners {
		_ = listener.Close() // nothing is buffered
	}
	t.running.Wait()
}

// Idle reports whether the application has no connection.
func (t *Tap) Idle() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.links) == 0
}

// Sever ends the current connections to the broker, which then ends their claims. The application learns of
// that only once the caller calls reveal, and can still receive held responses until then.
func (t *Tap) Sever() (reveal func()) {
	revealed := make(chan struct{})
	t.mu.Lock()
	links := slices.Collect(maps.Keys(t.links))
	for _, l := range links {
		l.revealed = revealed
	}
	t.mu.Unlock()
	for _, l := range links {
		lose(l.up)
	}
	return sync.OnceFunc(func() { close(revealed) })
}

// lose closes a connection as lost. With the code closed, the broker would clear a last will.
func lose(c session.Conn) { _ = c.Close(code.Unavailable, "the connection was lost") }

// link is a connection of the application, and the one that the tap has made for it.
type link struct {
	tap      *Tap
	down, up session.Conn
	revealed chan struct{} // nil unless the link is severed; guarded by tap.mu
}

func (t *Tap) serve(ctx context.Context, down session.Conn) {
	t.cfg.Observer.Connected()
	up, err := t.cfg.Dial(ctx)
	if err != nil {
		lose(down)
		return
	}
	l := &link{tap: t, down: down, up: up}
	t.mu.Lock()
	t.links[l] = struct{}{}
	t.mu.Unlock()
	// The broker applies the smaller limit before authentication.
	down.SetMaxFrame(wire.MaxFrame)
	up.SetMaxFrame(wire.MaxFrame)
	var lanes sync.WaitGroup
	lanes.Go(func() { l.acceptLanes(ctx, &lanes) })
	select {
	case <-down.Done():
		closeLike(up, down)
	case <-up.Done():
		l.awaitReveal(ctx)
		closeLike(down, up)
	case <-ctx.Done():
	}
	lose(up)
	lose(down)
	lanes.Wait()
	t.mu.Lock()
	delete(t.links, l)
	t.mu.Unlock()
}

// closeLike closes c with the code that has ended other.
func closeLike(c, other session.Conn) {
	reason := code.From(other.Err())
	switch orderly := errors.Is(other.Err(), session.ErrPeerClosed); {
	case orderly && reason.Code != code.Closed:
		_ = c.Close(0, "")
	case !orderly && reason.Code == code.Closed: // the tap itself has closed other
		lose(c)
	default:
		_ = c.Close(reason.Code, reason.Message)
	}
}

// awaitReveal returns once the application may learn that the broker's side has ended.
func (l *link) awaitReveal(ctx context.Context) {
	l.tap.mu.Lock()
	revealed := l.revealed
	l.tap.mu.Unlock()
	if revealed == nil {
		return
	}
	select {
	case <-revealed:
	case <-ctx.Done():
	}
}

// acceptLanes opens the broker's lanes in the application's order, because the first is the control lane.
func (l *link) acceptLanes(ctx context.Context, lanes *sync.WaitGroup) {
	for {
		down, err := l.down.AcceptLane(ctx)
		if err != nil {
			return
		}
		up, err := l.up.OpenLane(ctx)
		if err != nil {
			down.Reset(code.Unavailable)
			continue
		}
		r := &relay{link: l, down: down, up: up, pending: map[uint64]request{}}
		lanes.Go(func() { r.run(ctx) })
	}
}

// awaitCondition polls until done reports true, for at most a second.
func awaitCondition(ctx context.Context, done func() bool) {
	for range 1000 {
		if done() || !wait.Sleep(ctx, pollInterval) {
			return
		}
	}
}
