// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Pacer keeps one round trip and one backoff for each address, for all links of a client. An address that
// fails is dialed by one link at a time, and the others share the result. The rate of dials thus depends
// neither on the number of links, nor on how often their callers stop waiting and start again.
//
// It is safe for concurrent use.
type Pacer struct {
	dialTimeout time.Duration
	rng         *backoff.Rand

	mu     sync.Mutex
	paths  map[string]*path // by address
	latest *path            // the path that was measured last; nil if none was

	queued    int       // dials that a broker has put in its queue
	leftQueue time.Time // when the latest of them ended
}

// path is what the client knows about one address. Pacer.mu guards it.
type path struct {
	roundTrip time.Duration
	measured  bool
	timeouts  int // see [Waits.timeouts]

	failing   bool      // the latest dial has failed
	failures  int       // dials that have failed in a row, without a long break
	busySince time.Time // zero unless the latest dial found the broker busy
	retryAt   time.Time
	probe     *probe // nil unless a link waits for retryAt, or dials a failing address
}

// probe is one link's attempt to reach a failing address.
type probe struct {
	done chan struct{}
	err  *code.Error // set before done is closed; nil if the waiting links should try for themselves
}

// NewPacer returns a pacer whose handshakes may take at least dialTimeout.
func NewPacer(dialTimeout time.Duration, rng *backoff.Rand) *Pacer {
	return &Pacer{dialTimeout: dialTimeout, rng: rng, paths: map[string]*path{}}
}

// Waits returns the waits for an address. If the broker is not known yet, address may be empty.
func (p *Pacer) Waits(address string) Waits {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.waitsOf(p.paths[address])
}

// SinceQueued returns how long ago a dial waited in the queue of a broker, or zero if one does. That broker was
// alive, and had a crowd to admit.
func (p *Pacer) SinceQueued() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.queued > 0:
		return 0
	case p.leftQueue.IsZero():
		return math.MaxInt64
	}
	return max(time.Since(p.leftQueue), 1)
}

// place is one dial's share of [Pacer.queued]. Pacer.mu guards it.
type place struct{ queued, ended bool }

// noteQueued counts a dial that a broker has queued, and reports whether it should stay there. A dial that no
// caller wants leaves if the client has another place. The broker has spent nothing on it yet.
func (p *Pacer) noteQueued(at *place, wanted bool) (stay bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !at.queued && !at.ended {
		at.queued = true
		p.queued++
	}
	if wanted || p.queued == 1 {
		return true
	}
	p.leaveQueue(at) // at once, so that the other dial stays
	return false
}

// endQueued is called at the end of every dial.
func (p *Pacer) endQueued(at *place) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.leaveQueue(at)
}

// leaveQueue is called with mu held.
func (p *Pacer) leaveQueue(at *place) {
	if at.queued {
		p.queued--
		p.leftQueue = time.Now()
	}
	*at = place{ended: true}
}

// waitsOf accepts nil for an address that was never dialed. The caller holds mu.
func (p *Pacer) waitsOf(at *path) Waits {
	w := Waits{floor: p.dialTimeout}
	if p.latest != nil {
		w.RoundTrip = p.latest.roundTrip
	}
	if at == nil {
		return w
	}
	w.timeouts = at.timeouts
	if at.measured {
		w.RoundTrip = at.roundTrip
	}
	return w
}

// pathTo is called with mu held.
func (p *Pacer) pathTo(address string) *path {
	if p.paths[address] == nil {
		p.paths[address] = &path{}
	}
	return p.paths[address]
}

// measure records a connection's round trip.
func (p *Pacer) measure(address string, roundTrip time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.pathTo(address)
	at.roundTrip, at.measured = roundTrip, true
	p.latest = at
}

// dial calls connect once the address may be dialed. If another link's attempt fails first, dial returns
// that error instead. If wanted returns false by then, both results are nil.
func (p *Pacer) dial(ctx context.Context, address string, wanted func() bool, connect connectFunc) (*Conn, *code.Error) {
	mine, pause, err := p.awaitTurn(ctx, address)
	if err != nil {
		return nil, err
	}
	if mine != nil {
		defer p.endProbe(address, mine)
	}
	if (pause > 0 && !wait.Sleep(ctx, pause)) || !wanted() {
		return nil, nil
	}
	w, began := p.Waits(address), time.Now()
	conn, err := connect(ctx, address)
	switch {
	case err == nil:
		p.noteSuccess(address, w, time.Since(began))
	case err.Class == code.ClassFatal: // it is not retried
	case ctx.Err() != nil: // an abandoned attempt says nothing about the address
	default:
		p.noteFailure(address, w, time.Since(began), err)
		if mine != nil {
			mine.err = new(*err)
		}
	}
	return conn, err
}

// awaitTurn returns when the caller may dial after the given pause. If the address is failing, the
// caller must end the returned probe.
func (p *Pacer) awaitTurn(ctx context.Context, address string) (_ *probe, pause time.Duration, _ *code.Error) {
	for {
		mine, other, pause := p.takeTurn(address)
		if other == nil {
			return mine, pause, nil
		}
		select {
		case <-other.done:
		case <-ctx.Done():
			return nil, 0, errAbandoned(ctx, address)
		}
		if other.err != nil {
			return nil, 0, new(*other.err) // callers may add to it
		}
	}
}

// takeTurn starts a probe of a failing address, or returns the one that another link has started.
func (p *Pacer) takeTurn(address string) (mine, other *probe, pause time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.pathTo(address)
	switch {
	case !at.failing:
		return nil, nil, 0
	case at.probe != nil:
		return nil, at.probe, 0
	}
	pause = time.Until(at.retryAt)
	if outdated := -pause > p.waitsOf(at).Patience(); outdated { // no link has wanted the address meanwhile
		at.failures, at.busySince = 0, time.Time{}
	}
	at.probe = &probe{done: make(chan struct{})}
	return at.probe, nil, pause
}

func (p *Pacer) endProbe(address string, mine *probe) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paths[address].probe = nil
	close(mine.done)
}

// noteSuccess ends the backoff of an address. w is the waits with which the dial began.
func (p *Pacer) noteSuccess(address string, w Waits, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at := p.paths[address]
	at.failing, at.failures, at.busySince = false, 0, time.Time{}
	if took < w.base()/2 { // otherwise the next dial needs the longer timeout too
		at.timeouts = 0
	}
}

// noteFailure postpones the next dial of an address. w is the waits with which the dial began.
func (p *Pacer) noteFailure(address string, w Waits, took time.Duration, err *code.Error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	at, now := p.paths[address], time.Now()
	if took >= w.Timeout()/2 {
		at.timeouts = max(at.timeouts, w.timeouts+1) // concurrent dials count once
	}
	f := failure{earlier: at.failures, took: took, retryAfter: err.RetryAfter, busy: isBusy(err)}
	switch {
	case !f.busy:
		at.busySince = time.Time{}
	case at.busySince.IsZero():
		at.busySince = now
	default:
		f.busyFor = now.Sub(at.busySince)
	}
	at.failing = true
	at.failures++
	at.retryAt = now.Add(w.pause(p.rng, f))
}

// isBusy reports whether a broker has responded to a dial, but lacked the time or space for it. A socket
// that closes without a reason does not count, because a proxy in front of a dead broker does that.
func isBusy(err error) bool {
	return errors.Is(err, session.ErrBusy) || errors.Is(err, errSlowGreeting) ||
		errors.Is(err, code.Overloaded) || errors.Is(err, code.TooMany)
}

func errAbandoned(ctx context.Context, address string) *code.Error {
	return code.New(code.Unavailable, "connect %s: %w", address, ctx.Err())
}
