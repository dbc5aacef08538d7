// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"

	"margay.dev/wire"
)

// relay is a second connection to the listener's broker, on which that broker forwards publishes to
// their leader. It lets the listener learn the outcome of a batch after the lead has moved. Most
// connections never open it.
type relay struct {
	turn   chan struct{} // held to use the other fields
	native *native
	lane   *caller
}

func (r *relay) close() {
	if r.native != nil {
		r.native.close()
		r.native, r.lane = nil, nil
	}
}

// relayLane returns the lane of the relay, which it opens if needed. If that fails, it returns the
// connection's own lane, because the lead may return.
func (c *conn) relayLane(ctx context.Context) *caller {
	r := &c.producer.relay
	select {
	case r.turn <- struct{}{}:
		defer func() { <-r.turn }()
	case <-ctx.Done():
		return c.producer.lane
	}
	if r.native != nil && r.native.conn.Err() == nil {
		return r.lane
	}
	r.close() // the broker has ended it, such as when its token expired
	if err := c.openRelay(ctx, r); err != nil {
		r.close()
		c.srv.report("cannot ask a partition's new leader whether a batch is stored", "error", err)
		return c.producer.lane
	}
	return r.lane
}

func (c *conn) openRelay(ctx context.Context, r *relay) error {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	t, err := c.clusterToken(ctx)
	if err != nil {
		return err
	}
	conn, err := c.srv.cfg.Broker.Dial(ctx, c.socket.RemoteAddr())
	if err != nil {
		return err
	}
	r.native, err = greet(ctx, conn, fmt.Sprintf("kafka relay %.64s", c.user.clientID), features&^wire.FeatureRouting)
	if err != nil {
		return err
	}
	if err := r.native.control.call(ctx, &wire.Auth{Token: t.text}, &wire.AuthOk{}); err != nil {
		return err
	}
	r.lane, err = r.native.openCaller(ctx)
	return err
}

// clusterToken returns a token that other brokers accept too. The token of developer mode is not such
// a one, so that mode exchanges its key, which needs the control plane.
func (c *conn) clusterToken(ctx context.Context) (issuedToken, error) {
	if !c.srv.dev() {
		return c.user.credential.clusterToken(ctx)
	}
	local := c.srv.cfg.DevToken()
	return localCredential(c.srv.cfg.ControlPlane, c.srv.cfg.DevKey, local).token(ctx, local)
}
