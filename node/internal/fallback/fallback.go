// SPDX-License-Identifier: Apache-2.0

// Package fallback connects over a preferred transport, or over another one if the peer lacks it.
package fallback

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// headStart is how long the preferred transport is tried alone, unless it fails sooner. It is also how
	// long that transport may still win once the other has connected.
	headStart = 400 * time.Millisecond
	// retryInterval is the pause between two attempts over the preferred transport.
	retryInterval = 100 * time.Millisecond
)

var errSilent = errors.New("no response")

// unused is the reason for closing the connection that has lost.
const unused = "another transport is used"

// Dialer connects over one transport.
type Dialer func(context.Context) (session.Conn, error)

// attempt is the result of one dial.
type attempt struct {
	conn      session.Conn
	err       error
	preferred bool
}

// Dial returns a connection from preferred if it can, and otherwise from other. In that case it calls
// fellBack with the cause. It fails once both have failed, or ctx has ended. A connection must outlive the
// context of its dial.
//
// The preferred transport is repeated while the other is tried. A peer that restarts refuses the first
// attempt, and the link would otherwise stay on the other transport for as long as it lasts.
func Dial(ctx context.Context, preferred, other Dialer, fellBack func(cause error)) (session.Conn, error) {
	var dialing sync.WaitGroup
	defer dialing.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan attempt)
	// try reports whether the dial has connected.
	try := func(dial Dialer, isPreferred bool) bool {
		conn, err := dial(ctx)
		select {
		case results <- attempt{conn, err, isPreferred}:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close(code.Closed, unused) // it has lost
			}
		}
		return err == nil
	}
	dialing.Go(func() {
		for !try(preferred, true) {
			if !wait.Sleep(ctx, retryInterval) {
				return
			}
		}
	})
	startOther := sync.OnceFunc(func() { dialing.Go(func() { try(other, false) }) })

	var spare session.Conn // the other's connection
	var preferredErr, otherErr error
	timer := time.NewTimer(headStart)
	defer timer.Stop()
	for preferredErr == nil || otherErr == nil {
		expired := false
		select {
		case r := <-results:
			switch {
			case r.preferred && r.err == nil:
				if spare != nil {
					_ = spare.Close(code.Closed, unused) // nothing has been sent on it
				}
				return r.conn, nil
			case r.preferred:
				preferredErr = r.err
				startOther()
			case r.err == nil:
				spare = r.conn
				timer.Reset(headStart)
			default:
				otherErr = r.err
			}
		case <-timer.C:
			expired = true
			startOther()
		case <-ctx.Done():
			if spare == nil {
				return nil, cmp.Or(preferredErr, ctx.Err())
			}
			expired = true
		}
		if expired && spare != nil {
			return fallBack(spare, cmp.Or(preferredErr, errSilent), fellBack)
		}
	}
	return nil, preferredErr
}

// fallBack returns the other transport's connection, unless it has ended. In TLS 1.3 a dial succeeds before
// the peer has checked our certificate, so a peer that refuses both transports would seem to lack only one.
func fallBack(spare session.Conn, cause error, fellBack func(cause error)) (session.Conn, error) {
	if err := spare.Err(); err != nil {
		_ = spare.Close(code.Closed, unused) // only waits for its goroutines
		return nil, err
	}
	fellBack(cause)
	return spare, nil
}
