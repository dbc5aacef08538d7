// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"sync/atomic"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// upstream is a connection to a leader on behalf of one client. It authenticates with that
// client's token, so the leader verifies the token and its grants for itself.
type upstream struct {
	conn    session.Conn
	control *session.Lane
	token   string
	// features are the client's, because some of them change how the leader treats a publish.
	features wire.Features
	// misdirected is set if the address has led to another broker. The next request dials again.
	misdirected atomic.Bool
}

// upstreamEntry holds a client's upstream to one broker.
type upstreamEntry struct {
	lock    chan struct{}
	current *upstream
}

// upstreamTo returns the client's upstream to a broker, dialing or reauthenticating as needed.
func (c *conn) upstreamTo(ctx context.Context, address string) (*upstream, error) {
	c.mu.Lock()
	token, cached := c.token, c.upstreams[address]
	if cached == nil {
		cached = &upstreamEntry{lock: make(chan struct{}, 1)}
		c.upstreams[address] = cached
	}
	c.mu.Unlock()
	select {
	case cached.lock <- struct{}{}:
		defer func() { <-cached.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if cached.current == nil || cached.current.conn.Err() != nil || cached.current.misdirected.Load() {
		cached.close()
		conn, err := c.srv.cfg.Peers.Dial(ctx, address)
		if err != nil {
			return nil, err
		}
		cached.current = &upstream{conn: conn, features: c.agreed()}
	}
	if err := cached.current.authenticate(ctx, token); err != nil {
		cached.close()
		return nil, err
	}
	return cached.current, nil
}

func (s *upstreamEntry) close() {
	if s.current != nil {
		_ = s.current.conn.Close(code.Closed, "")
		s.current = nil
	}
}

func (u *upstream) authenticate(ctx context.Context, token string) (err error) {
	if u.control != nil && u.token == token {
		return nil
	}
	defer context.AfterFunc(ctx, func() { _ = u.conn.Close(code.Timeout, "authentication timed out") })()
	if u.control == nil {
		// FeatureRouting keeps the other broker from forwarding a second time.
		u.control, err = session.Greet(ctx, u.conn, "margay-broker", u.features|wire.FeatureRouting)
		if err != nil {
			return err
		}
	}
	if err := u.control.Call(&wire.Auth{Token: token}, &wire.AuthOk{}); err != nil {
		return err
	}
	u.token = token
	u.conn.SetMaxFrame(wire.MaxFrame)
	return nil
}
