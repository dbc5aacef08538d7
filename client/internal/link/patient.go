// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"net"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// A silent broker may be restarting or slow. The first needs frequent new dials, and the second
// needs one long dial. A link therefore does both, for each address:
//
//  1. A short dial ends after dialTimeout, or when its callers stop waiting.
//  2. After a failure, or if the client knows that handshakes are slow, the next dial is patient.
//     Its round moves on after dialTimeout, but the dial continues until patientTimeout. It does
//     so even without callers, because they may retry with short deadlines.
//  3. Meanwhile, rounds make short dials, and take the patient dial's result if it comes first.
//  4. Once the link has a connection, it discards its patient dials.

// unclaimedLife is how long a patient dial's connection waits for a round. It must exceed the
// pauses between a caller's retries.
const unclaimedLife = 5 * time.Second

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
	conn, err := l.cfg.Pacer.dial(racing, address, l.cfg.Rand, func() (conn *Conn, err *code.Error) {
		if p, overdue := l.startPatient(address, connect); p != nil {
			conn, err = l.await(racing, address, p, overdue)
		} else {
			conn, err = connect(racing, dial)
		}
		return conn, l.explain(address, err)
	})
	switch {
	case err == nil:
		return conn, nil
	case racing.Err() != nil && ctx.Err() == nil:
		return l.result(address, earlier)
	default:
		l.noteFailure(address, err)
		return nil, err
	}
}

// explain replaces a timeout with the error of the search's latest patient dial, if that received
// a response. Short dials never see why a slow broker refuses them.
func (l *Link) explain(address string, err *code.Error) *code.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err == nil || !timedOut(err) || l.attempt == nil {
		return err
	}
	if late, ok := l.attempt.patientErrors[address]; ok && !timedOut(&late) {
		return &late
	}
	return err
}

// untilDecided returns a context that also ends if p succeeds or fails permanently. p may be nil.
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

// startPatient is step 2, and returns nil if a short dial is due instead. The caller reports
// overdue if the dial takes longer than dialTimeout.
func (l *Link) startPatient(address string, connect connectFunc) (_ *patientDial, overdue *code.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	failure, failed := l.failures[address]
	needed := failed || l.cfg.Pacer.slow.Load()
	if !needed || l.connected() || l.patient[address] != nil {
		return nil, nil
	}
	overdue = code.New(code.Unavailable, "connect %s: no response: %w", address, context.DeadlineExceeded)
	if failed && timedOut(&failure) {
		overdue = &failure // it names the step that stalls, such as a name lookup
	}
	ctx, cancel := context.WithCancel(l.ctx) // connect sets the deadline
	p := &patientDial{cancel: cancel, responded: make(chan struct{}, 1), done: make(chan struct{})}
	l.patient[address] = p
	l.wg.Go(func() {
		defer cancel()
		conn, err := connect(ctx, func(ctx context.Context, address string) (session.Conn, error) {
			began := time.Now()
			conn, err := l.cfg.Dial(ctx, address, 0)
			if err == nil {
				l.cfg.Pacer.slow.Store(time.Since(began) > dialTimeout)
				wait.Signal(p.responded)
			}
			return conn, err
		})
		if err != nil {
			l.endPatient(address, p, nil, err)
			return
		}
		l.cfg.Pacer.noteSuccess(address)
		conn.Hold(ctx.Done(), nil) // against a sweep, until a round takes the connection
		l.endPatient(address, p, conn, nil)
		wait.Sleep(ctx, unclaimedLife)
		if unclaimed := l.take(address, p); unclaimed != nil {
			unclaimed.Drop(code.Closed, "the connection is no longer needed")
		}
	})
	return p, overdue
}

// endPatient publishes the result of p. A connection stays available for a later search. An error
// does not, because it may be outdated by then.
func (l *Link) endPatient(address string, p *patientDial, conn *Conn, err *code.Error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p.conn, p.err = conn, err
	close(p.done)
	switch {
	case l.patient[address] != p:
		p.discard()
	case err != nil:
		delete(l.patient, address)
		if l.attempt != nil {
			l.attempt.patientErrors[address] = *err
		}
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

// take removes the connection of p, and returns it if it is usable. p may be nil or dialing.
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
	p.cancel()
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

func timedOut(err error) bool {
	cause, ok := errors.AsType[net.Error](err)
	return ok && cause.Timeout()
}
