// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// A silent broker may be restarting or slow. The first needs frequent new dials, and the second needs one
// long dial. A link therefore does both, for each address:
//
//  1. The first dial ends after dialTimeout, or when its callers stop waiting.
//  2. After a failure, the next dial is patient. Its round moves on after dialTimeout, but the dial
//     continues until patientTimeout, even without callers: they may retry with short deadlines.
//  3. Meanwhile, further rounds dial as in step 1, and take the patient dial's result if it comes first.
//  4. Once the link has a connection, it discards its patient dials.

// patientDial is a connection attempt that can outlive its round and its search.
type patientDial struct {
	cancel    context.CancelFunc
	responded chan struct{} // signalled after the transport's handshake

	done chan struct{}
	conn *Conn       // set before done is closed, under Link.mu; nil once a round has taken it
	err  *code.Error // set before done is closed
}

// connectFunc makes an authenticated connection with the given dialer.
type connectFunc func(context.Context, dialFunc) (*Conn, *code.Error)

// try makes one round's attempt at an address.
func (l *Link) try(ctx context.Context, address string, dial dialFunc, connect connectFunc) (*Conn, *code.Error) {
	l.mu.Lock()
	earlier := l.patient[address]
	l.mu.Unlock()
	if conn := l.take(address, earlier); conn != nil {
		return conn, nil
	}
	racing, cancel := l.untilDecided(ctx, earlier)
	defer cancel()
	conn, err := l.cfg.Pacer.dial(racing, address, l.cfg.Rand, func() (*Conn, *code.Error) {
		if p, overdue := l.startPatient(address, connect); p != nil {
			return l.await(racing, address, p, overdue)
		}
		return connect(racing, dial)
	})
	switch {
	case err == nil:
		return conn, nil
	case ctx.Err() != nil: // err only reports the cancellation
		l.noteFailure(address, errNoResponse(address))
		return nil, err
	case racing.Err() != nil:
		return l.result(address, earlier)
	default:
		l.noteFailure(address, err)
		return nil, err
	}
}

// untilDecided returns a context that also ends if p, which may be nil, succeeds or fails permanently.
func (l *Link) untilDecided(ctx context.Context, p *patientDial) (context.Context, context.CancelFunc) {
	if p == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	l.wg.Go(func() {
		select {
		case <-p.done:
			if p.err == nil || p.err.Class == code.ClassFatal {
				cancel()
			}
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// noteFailure makes the next dial of the address patient, unless the error is permanent.
func (l *Link) noteFailure(address string, err *code.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err.Class != code.ClassFatal && !l.connected() {
		l.failures[address] = *err
	}
}

// startPatient starts a patient dial if the address has failed and has none. It also returns the error of that
// failure, which says more than that the new dial is overdue.
func (l *Link) startPatient(address string, connect connectFunc) (*patientDial, *code.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	failure, failed := l.failures[address]
	if !failed || l.patient[address] != nil {
		return nil, nil
	}
	ctx, cancel := context.WithCancel(l.ctx) // connect sets the deadline
	p := &patientDial{cancel: cancel, responded: make(chan struct{}, 1), done: make(chan struct{})}
	l.patient[address] = p
	l.wg.Go(func() {
		defer cancel()
		conn, err := connect(ctx, func(ctx context.Context, address string) (session.Conn, error) {
			conn, err := l.cfg.Dial(ctx, address, 0)
			if err == nil {
				wait.Signal(p.responded)
			}
			return conn, err
		})
		l.endPatient(address, p, conn, err)
	})
	return p, &failure
}

// endPatient publishes the result of p. A connection stays available for a later round. An error does
// not, because it may be outdated by then.
func (l *Link) endPatient(address string, p *patientDial, conn *Conn, err *code.Error) {
	if err == nil {
		l.cfg.Pacer.noteSuccess(address)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	p.conn, p.err = conn, err
	close(p.done)
	switch {
	case l.patient[address] != p:
		p.discard()
	case err != nil:
		delete(l.patient, address)
	}
}

// await waits for p as long as for any other dial, and returns overdue if the broker stays silent.
func (l *Link) await(ctx context.Context, address string, p *patientDial, overdue *code.Error) (*Conn, *code.Error) {
	silent := time.After(dialTimeout)
	for {
		select {
		case <-p.responded:
			silent = nil
		case <-p.done:
			return l.result(address, p)
		case <-silent:
			return nil, overdue
		case <-ctx.Done():
			return nil, errAbandoned(ctx, address)
		}
	}
}

// result returns the connection or the error of p, which has ended.
func (l *Link) result(address string, p *patientDial) (*Conn, *code.Error) {
	if p.err != nil {
		shared := *p.err // callers may add to it
		return nil, &shared
	}
	if conn := l.take(address, p); conn != nil {
		return conn, nil
	}
	return nil, code.New(code.Unavailable, "connect %s: the connection ended before it was used", address)
}

// take removes the connection of p, and returns it if it is still usable. p may be nil, or still dialing.
func (l *Link) take(address string, p *patientDial) *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if p == nil || p.conn == nil {
		return nil
	}
	delete(l.patient, address)
	if !p.conn.usable() {
		p.discard()
	}
	conn := p.conn
	p.conn = nil
	return conn
}

// forgetFailures discards all patient dials. The caller holds mu.
func (l *Link) forgetFailures() {
	for _, p := range l.patient {
		p.discard()
	}
	clear(l.patient)
	clear(l.failures)
}

// discard ends the dial, or closes its connection. The caller holds Link.mu.
func (p *patientDial) discard() {
	p.cancel()
	if p.conn != nil {
		p.conn.Drop(code.Closed, "the connection is no longer needed")
		p.conn = nil
	}
}

func errNoResponse(address string) *code.Error {
	return code.New(code.Unavailable, "connect %s: no response", address)
}
