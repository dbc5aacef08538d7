// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

// forgetAfter is how long after its pause an address that nobody has dialed starts with a new backoff.
const forgetAfter = 5 * time.Second

// Pacer keeps one backoff for each address, for all links of a client. An address that fails is dialed
// by one link at a time, and the others share the result. The rate of dials thus depends neither on
// the number of links, nor on how often their callers stop waiting and start again.
//
// The zero value is ready for use. It is safe for concurrent use.
type Pacer struct {
	slow atomic.Bool // the latest handshake of a patient dial took longer than dialTimeout

	mu      sync.Mutex
	failing map[string]*failing
}

// failing is an address whose latest dial failed. Pacer.mu guards it.
type failing struct {
	wait    backoff.Backoff
	retryAt time.Time
	probe   *probe // nil unless a link waits for retryAt, or dials
}

// probe is one link's attempt to reach a failing address.
type probe struct {
	// overdue is when another link may take over. An attempt can stall during authentication.
	overdue time.Time

	done chan struct{}
	err  *code.Error // set before done is closed; nil if the waiting links should try for themselves
}

// dial calls connect once the address may be dialed. If another link's attempt fails first, dial returns
// that error instead.
func (p *Pacer) dial(ctx context.Context, address string, rng *backoff.Rand, connect func() (*Conn, *code.Error)) (*Conn, *code.Error) {
	mine, pause, err := p.awaitTurn(ctx, address)
	if err != nil {
		return nil, err
	}
	var conn *Conn
	if pause <= 0 || wait.Sleep(ctx, pause) {
		conn, err = connect()
	} else {
		err = errAbandoned(ctx, address)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	// A fatal error is not retried, and an abandoned attempt says nothing about the address.
	failed := err != nil && err.Class != code.ClassFatal && ctx.Err() == nil
	switch {
	case err == nil:
		delete(p.failing, address)
	case failed:
		p.noteFailure(address, rng, err)
	}
	if mine == nil {
		return conn, err
	}
	if f := p.failing[address]; f != nil && f.probe == mine {
		f.probe = nil
	}
	if failed {
		mine.err = err
	}
	close(mine.done)
	return conn, err
}

// awaitTurn returns when the caller may dial after the given pause. If the address is failing, the
// caller must end the returned probe.
func (p *Pacer) awaitTurn(ctx context.Context, address string) (_ *probe, pause time.Duration, _ *code.Error) {
	for {
		p.mu.Lock()
		f := p.failing[address]
		if f == nil {
			p.mu.Unlock()
			return nil, 0, nil
		}
		other := f.probe
		if other == nil || !time.Now().Before(other.overdue) {
			pause = time.Until(f.retryAt)
			mine := &probe{overdue: time.Now().Add(max(pause, 0) + dialTimeout + dialStagger), done: make(chan struct{})}
			f.probe = mine
			if pause < -forgetAfter {
				f.wait.Reset()
			}
			p.mu.Unlock()
			return mine, pause, nil
		}
		p.mu.Unlock()
		select {
		case <-other.done:
		case <-time.After(time.Until(other.overdue)):
			continue
		case <-ctx.Done():
			return nil, 0, errAbandoned(ctx, address)
		}
		if other.err != nil {
			shared := *other.err // callers may add to it
			return nil, 0, &shared
		}
	}
}

// noteSuccess ends the backoff of an address that responded after its turn.
func (p *Pacer) noteSuccess(address string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.failing, address)
}

// noteFailure postpones the next dial of an address. The caller holds mu.
func (p *Pacer) noteFailure(address string, rng *backoff.Rand, err *code.Error) {
	f := p.failing[address]
	if f == nil {
		f = &failing{wait: backoff.Backoff{Rand: rng, Base: backoffBase, Cap: backoffCap}}
		if p.failing == nil {
			p.failing = map[string]*failing{}
		}
		p.failing[address] = f
	}
	f.retryAt = time.Now().Add(max(f.wait.Next(), err.RetryAfter))
}

func errAbandoned(ctx context.Context, address string) *code.Error {
	return code.New(code.Unavailable, "connect %s: %w", address, ctx.Err())
}
