// SPDX-License-Identifier: Apache-2.0

package fallback

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

var errRefused = errors.New("refused")

// port is one transport of a peer.
type port struct {
	session.Conn // nil; only Close and Err are used
	opensAfter   time.Duration
	refuses      bool  // until it opens; otherwise a dial waits
	ended        error // why its connections end just after their dial
	open         atomic.Int32
}

func (p *port) Close(code.Code, string) error {
	p.open.Add(-1)
	return nil
}

func (p *port) Err() error { return p.ended }

func (p *port) dialer(began time.Time) Dialer {
	return func(ctx context.Context) (session.Conn, error) {
		left := p.opensAfter - time.Since(began)
		if left > 0 && p.refuses {
			return nil, errRefused
		}
		select {
		case <-time.After(left):
			p.open.Add(1)
			return p, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func TestDial(t *testing.T) {
	const never, deadline, restart = time.Hour, 2 * time.Second, 1050 * time.Millisecond
	for name, c := range map[string]struct {
		preferred, other *port
		want             string
		within           time.Duration
	}{
		"the peer has both":           {&port{}, &port{}, "preferred", 0},
		"it lacks the preferred":      {&port{opensAfter: never, refuses: true}, &port{}, "other", headStart},
		"a firewall drops that":       {&port{opensAfter: never}, &port{}, "other", 2 * headStart},
		"it restarts":                 {&port{opensAfter: restart, refuses: true}, &port{opensAfter: restart}, "preferred", restart + retryInterval},
		"it restarts, with only one":  {&port{opensAfter: restart, refuses: true}, &port{opensAfter: never}, "preferred", restart + retryInterval},
		"the other is just in time":   {&port{opensAfter: never}, &port{opensAfter: deadline - retryInterval}, "other", deadline},
		"it refuses after the dial":   {&port{opensAfter: never, refuses: true}, &port{ended: errRefused}, "", headStart},
		"it is down":                  {&port{opensAfter: never, refuses: true}, &port{opensAfter: never, refuses: true}, "", 0},
		"it is behind a broken cable": {&port{opensAfter: never}, &port{opensAfter: never}, "", deadline},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), deadline)
				defer cancel()
				began, fellBack := time.Now(), false
				conn, err := Dial(ctx, c.preferred.dialer(began), c.other.dialer(began), func(error) { fellBack = true })
				got := map[session.Conn]string{c.preferred: "preferred", c.other: "other"}[conn]
				if got != c.want || (err == nil) != (c.want != "") || fellBack != (c.want == "other") {
					t.Fatalf("got %q and %v (reported: %t), want %q", got, err, fellBack, c.want)
				}
				if took := time.Since(began); took > c.within {
					t.Errorf("it took %v, want at most %v", took, c.within)
				}
				if err == nil {
					_ = conn.Close(code.Closed, "") // never fails
				}
				if open := c.preferred.open.Load() + c.other.open.Load(); open != 0 {
					t.Errorf("%d connections stay open", open)
				}
			})
		})
	}
}
