// SPDX-License-Identifier: Apache-2.0

package link

import (
	"cmp"
	"context"
	"net/netip"
	"strings"
	"sync"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// Defaults for a broker that reports no keepalive or idle time.
const (
	defaultPing = 3 * time.Second
	defaultIdle = 30 * time.Second
)

// handshakePing is the first interval between pings while the broker has not responded to Hello and Auth.
// It doubles, because that broker may be busy with a crowd of such clients.
const handshakePing = 200 * time.Millisecond

// ping sends a Ping at the broker's keepalive interval. It returns when ctx ends, when neither a Pong
// nor data has arrived for the broker's idle time, or when a silent broker's name leads to another host.
// QUIC's own keepalives are too small to trigger the stateless reset by which a restarted broker reports
// that the connection is gone.
func (c *Conn) ping(ctx context.Context) {
	every := cmp.Or(time.Duration(c.Hello.KeepAliveMs)*time.Millisecond, defaultPing)
	idle := cmp.Or(time.Duration(c.Hello.IdleMs)*time.Millisecond, defaultIdle)
	t := time.NewTicker(every)
	defer t.Stop()
	signs := c.control.SignsOfLife()
	for {
		select {
		case <-t.C:
			if now := c.control.SignsOfLife(); now != signs { // the Pong may be queued behind that data
				signs = now
				c.pendingPings.Store(0)
			}
			missed := c.pendingPings.Add(1)
			if missed > int64(max(idle/every, 2)) {
				return
			}
			c.markPing()
			c.reply(corrPing, &wire.Ping{})
			if missed > 1 && c.link.cfg.Silent != nil {
				c.link.cfg.Silent()
			}
			if missed > 1 && c.relocated(ctx, min(every, c.Waits().Patience())) && c.pendingPings.Load() > 1 {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// relocated reports whether the connection's host name now leads to a server at another IP address.
func (c *Conn) relocated(ctx context.Context, timeout time.Duration) bool {
	if _, err := netip.ParseAddrPort(c.Address[strings.LastIndex(c.Address, "/")+1:]); err == nil {
		return false
	}
	other, err := c.dialAgain(ctx, timeout)
	if err != nil {
		return false
	}
	defer func() { _ = other.Close(0, "") }()
	return other.RemoteAddr().String() != c.RemoteAddr().String()
}

// dialAgain opens another transport connection to the same address, to see which server has it.
func (c *Conn) dialAgain(ctx context.Context, timeout time.Duration) (session.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return c.link.cfg.Dial(ctx, c.Address, DialOptions{Timeout: c.Waits().Timeout()})
}

// pingDuringHandshake pings until stop is called. A process that exits during the handshake may not
// close the connection, and only a further packet makes its successor reset it.
//
// The reset of a successor with another key is a stray packet. No claim or last will depends on the
// connection yet, so silence after one is reason enough to dial again.
func (c *Conn) pingDuringHandshake(ctx context.Context) (stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(ctx)
	wg.Go(func() {
		for n := 0; ; n++ {
			select {
			case <-time.After(backoff.Doubled(handshakePing, n, c.Waits().Patience())):
				c.reply(corrPing, &wire.Ping{})
			case <-c.control.Strays():
				if silent := c.probe(ctx); silent() {
					_ = c.Close(code.Unavailable, "another server has taken over the broker's address")
					return
				}
			case <-ctx.Done():
				return
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// markPing records that a ping is being sent, and reports whether no other is unanswered.
func (c *Conn) markPing() bool { return c.pinged.CompareAndSwap(0, int64(time.Since(c.dialed))+1) }

// Ping sends a ping unless one is unanswered. It does not wait. See [Conn.Silence].
func (c *Conn) Ping() {
	if c.markPing() {
		c.reply(corrPing, &wire.Ping{})
	}
}

// maxPongCheck is the longest interval at which [Conn.AwaitPong] looks for its pong.
const maxPongCheck = 50 * time.Millisecond

// AwaitPong pings, and waits for the next pong.
func (c *Conn) AwaitPong(ctx context.Context) error {
	c.Ping()
	sent := c.pinged.Load() // a pong resets it, and a later ping sets another time
	for n := 0; sent != 0 && c.pinged.Load() == sent; n++ {
		select {
		case <-time.After(backoff.Doubled(time.Millisecond, n, maxPongCheck)):
		case <-c.Done():
			return code.New(code.Unavailable, "ping %s: the connection was lost", c.Address)
		case <-ctx.Done():
			return code.New(code.Unavailable, "ping %s: no response: %w", c.Address, ctx.Err())
		}
	}
	return nil
}

// Silence returns how long the oldest unanswered ping has waited, or zero if there is none. See also
// [Conn.SilentFor].
func (c *Conn) Silence() time.Duration {
	at := c.pinged.Load()
	if at == 0 {
		return 0
	}
	return time.Since(c.dialed) - time.Duration(at-1)
}

// SilentFor reports whether the response to a ping is at least d later than the round trip explains.
func (c *Conn) SilentFor(d time.Duration) bool {
	silence := c.Silence()
	return silence >= d && silence >= d+c.RoundTrip() // publishes ask often, and the round trip takes a lock
}
