// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// DialOptions are the settings of one transport connection.
type DialOptions struct {
	// Timeout is [session.Config.HandshakeTimeout].
	Timeout time.Duration
	// Queued is [session.Config.Queued].
	Queued func()
}

// dialFunc opens a transport connection.
type dialFunc func(ctx context.Context, address string) (session.Conn, error)

// connectFunc makes an authenticated connection.
type connectFunc func(ctx context.Context, address string) (*Conn, *code.Error)

// candidate is an entry in a search's list of addresses. The address of a load balancer may occur twice.
type candidate struct {
	position int
	address  string
}

// dial is one attempt to connect. It belongs to the link, and outlives the search that started it.
type dial struct {
	cancel context.CancelFunc
	done   chan struct{}
	err    *code.Error // set before done is closed; nil if the dial succeeded, or was not needed any more
}

// try waits for the dial of a candidate, and starts one if there is none. It returns after a failure, or
// when its patience ends. A success ends ctx.
func (l *Link) try(ctx context.Context, s *search, c candidate, connect connectFunc) *code.Error {
	overdue := time.After(l.cfg.Pacer.Waits(c.address).Patience())
	for {
		d := l.dialOf(ctx, c, connect)
		if d == nil {
			return errAbandoned(ctx, c.address)
		}
		select {
		case <-d.done:
			if d.err != nil {
				return new(*d.err) // callers may add to it
			}
		case <-overdue:
			return l.lastFailure(s, c.address)
		case <-ctx.Done():
		}
	}
}

// dialOf returns the dial in flight, or a new one. It returns nil if ctx, which is the search's, has ended.
func (l *Link) dialOf(ctx context.Context, c candidate, connect connectFunc) *dial {
	l.mu.Lock()
	defer l.mu.Unlock()
	if ctx.Err() != nil {
		return nil
	}
	if d := l.dials[c]; d != nil {
		return d
	}
	dialing, cancel := context.WithCancel(l.ctx) // connect sets the deadlines
	d := &dial{cancel: cancel, done: make(chan struct{})}
	l.dials[c] = d
	l.wg.Go(func() {
		conn, err := l.cfg.Pacer.dial(dialing, c.address, l.Searching, connect)
		cancel()
		spare := l.endDial(c, d, conn, err)
		if conn != nil {
			l.noteConnected(c.address)
		}
		if l.cfg.DialEnded != nil {
			l.cfg.DialEnded()
		}
		if spare {
			l.keepSpare(conn)
		}
	})
	return d
}

// Searching reports whether a caller waits for a connection.
func (l *Link) Searching() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.search != nil
}

// Dialing reports whether a dial is in flight, even if its callers have left.
func (l *Link) Dialing() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.search != nil || len(l.dials) > 0
}

// lastFailure explains why an address has not admitted the client yet.
func (l *Link) lastFailure(s *search, address string) *code.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err, failed := s.failures[address]; failed {
		return &err
	}
	return code.New(code.Unavailable, "connect %s: no response: %w", address, context.DeadlineExceeded)
}

// endDial publishes a dial's result. It reports whether the link has adopted conn without a caller.
func (l *Link) endDial(c candidate, d *dial, conn *Conn, err *code.Error) (spare bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer close(d.done)
	cancelled := l.dials[c] != d
	if !cancelled {
		delete(l.dials, c)
	}
	switch {
	case conn == nil:
		d.err = err
		if err != nil && !cancelled && l.search != nil {
			l.search.failures[c.address] = *err
		}
		return false
	case l.closed || l.connected():
		conn.Drop(code.Closed, "another broker responded first")
		return false
	}
	l.current = conn
	l.failure = nil
	l.established.Store(true)
	for _, other := range l.dials {
		other.cancel()
	}
	clear(l.dials)
	if l.search != nil {
		l.finish(l.search, conn, nil)
		return false
	}
	conn.spare.Store(true)
	conn.Hold(conn.Done(), conn.spare.Load) // against a sweep
	return true
}

// keepSpare closes a connection whose callers have left, unless one returns for it in time.
func (l *Link) keepSpare(conn *Conn) {
	if !wait.Sleep(l.ctx, conn.Waits().Timeout()) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if conn.spare.Load() {
		conn.Drop(code.Closed, "the connection is no longer needed")
	}
}

// dialTransport opens the transport connection for a dial. Its timeout begins again whenever the broker confirms
// that the dial is in its queue.
func (l *Link) dialTransport(ctx context.Context, address string) (session.Conn, error) {
	timeout := l.cfg.Pacer.Waits(address).Timeout()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	expiry := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer expiry.Stop()
	var inQueue place
	defer l.cfg.Pacer.endQueued(&inQueue)
	began := time.Now()
	conn, err := l.cfg.Dial(ctx, address, DialOptions{Timeout: timeout, Queued: func() {
		switch stay := l.cfg.Pacer.noteQueued(&inQueue, l.Searching()); {
		case !stay:
			cancel(session.ErrBusy)
		case time.Since(began) < maxQueued:
			expiry.Reset(timeout)
		}
	}})
	if cause := context.Cause(ctx); err != nil && (errors.Is(cause, context.DeadlineExceeded) || errors.Is(cause, session.ErrBusy)) {
		return nil, code.New(code.Unavailable, "dial %s: %w", address, cause)
	}
	return conn, err
}

// dialAhead dials the address now, while a new client obtains its token. The returned function yields that
// connection once. release closes it unless a dial has taken it.
func (l *Link) dialAhead(first string) (_ dialFunc, release func()) {
	type result struct {
		conn session.Conn
		err  error
	}
	ahead, cancel := context.WithCancel(l.ctx)
	dialed := make(chan result)
	l.wg.Go(func() {
		conn, err := l.dialTransport(ahead, first)
		select {
		case dialed <- result{conn, err}:
		case <-ahead.Done():
			if err == nil {
				_ = conn.Close(code.Closed, "the connection is no longer needed")
			}
		}
	})
	var taken atomic.Bool
	release = func() {
		if !taken.Swap(true) {
			cancel()
		}
	}
	return func(ctx context.Context, address string) (session.Conn, error) {
		if address != first || taken.Swap(true) {
			return l.dialTransport(ctx, address)
		}
		defer cancel()
		select {
		case r := <-dialed:
			return r.conn, r.err
		case <-ctx.Done():
			return nil, errAbandoned(ctx, address)
		}
	}, release
}

const (
	// lastingOutage is how long a link must fail to connect before that is logged. A restart takes less.
	lastingOutage = 10 * time.Second
	// outageGap is the longest time between two failures of one outage. A link dials only while a caller
	// waits, so it knows nothing about a longer gap.
	outageGap = 30 * time.Second
)

// outage is a link's failures since its last connection.
type outage struct {
	mu          sync.Mutex
	first, last time.Time
	logged      bool
}

// noteFailure records that the link has no connection, and logs a lasting outage once.
func (l *Link) noteFailure(cause error) {
	// Connect returns its own failure, and the shared connection can replace any further one.
	if !l.established.Load() || !l.cfg.Shared {
		return
	}
	o, now := &l.outage, time.Now()
	o.mu.Lock()
	defer o.mu.Unlock()
	if now.Sub(o.last) > outageGap {
		o.first = now
	}
	o.last = now
	if !o.logged && now.Sub(o.first) >= lastingOutage {
		o.logged = true
		l.cfg.Logger.Warn("cannot connect to a broker; retrying", "addresses", l.cfg.Addresses, "error", cause)
	}
}

// noteConnected ends an outage, and logs that if the outage was logged.
func (l *Link) noteConnected(address string) {
	o := &l.outage
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.logged {
		l.cfg.Logger.Info("connected to a broker again", "address", address)
	}
	o.last, o.logged = time.Time{}, false
}
