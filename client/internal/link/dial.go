// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"sync/atomic"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// dialFunc opens a transport connection.
type dialFunc func(ctx context.Context, address string) (session.Conn, error)

// dialerFor returns how to dial in the given round of a search, counted from 0, which begins at the
// address first. The caller must call release after the round.
func (l *Link) dialerFor(ctx context.Context, first string, round int) (dial dialFunc, release func()) {
	earlyLanes := 0
	if round == 0 { // early lanes may be why a round has failed, and would add to a storm of dials
		earlyLanes = 1 + l.cfg.Lanes
	}
	dial = func(ctx context.Context, address string) (session.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		return l.cfg.Dial(ctx, address, earlyLanes)
	}
	if round > 0 || l.established.Load() {
		return dial, func() {}
	}
	return l.dialAhead(ctx, first, dial)
}

// dialAhead dials the address now, while a new client obtains its token. The returned function yields that
// connection once. release closes it if it was not used.
func (l *Link) dialAhead(ctx context.Context, first string, dial dialFunc) (_ dialFunc, release func()) {
	type result struct {
		conn session.Conn
		err  error
	}
	ahead, cancel := context.WithCancel(ctx)
	dialed := make(chan result)
	l.wg.Go(func() {
		conn, err := dial(ahead, first)
		select {
		case dialed <- result{conn, err}:
		case <-ahead.Done():
			if err == nil {
				_ = conn.Close(code.Closed, "the connection is no longer needed")
			}
		}
	})
	var claimed atomic.Bool
	return func(ctx context.Context, address string) (session.Conn, error) {
		if address != first || claimed.Swap(true) {
			return dial(ctx, address)
		}
		select {
		case r := <-dialed:
			return r.conn, r.err
		case <-ctx.Done():
			return nil, errAbandoned(ctx, address)
		}
	}, cancel
}
