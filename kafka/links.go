// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"fmt"
	"net"

	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
)

// This file opens the native connections, and chooses the token of each.

// openLocal connects to this broker in its own name, with the token for the cache of groups.
func (s *Server) openLocal(ctx context.Context, client string) (*link.Conn, error) {
	conn, err := s.cfg.Broker.Dial(ctx, &net.UnixAddr{Net: "memory", Name: "memory"})
	if err != nil {
		return nil, err
	}
	return link.Open(ctx, conn, client, link.Features, s.cfg.Groups.Token())
}

// openForGroups opens the connection on which the coordinators read and write the cache of groups.
func (s *Server) openForGroups(ctx context.Context) (*link.Conn, error) {
	n, err := s.openLocal(ctx, "kafka group coordinator")
	if err != nil {
		return nil, err
	}
	return withWrites(ctx, n)
}

// openForTransactions connects to a shard's leader in this broker's name.
func (s *Server) openForTransactions(ctx context.Context, to router.Shard) (*link.Conn, error) {
	const client = "kafka transaction coordinator"
	if to.Leader == s.cfg.Node {
		return s.openLocal(ctx, client)
	}
	relayToken := s.cfg.Broker.RelayToken(to.Leader)
	if relayToken == "" || to.Address == "" {
		return nil, code.New(code.Unavailable, "broker %s has not been reachable", to.Leader)
	}
	conn, err := s.cfg.Groups.DialBroker(ctx, to.Address)
	if err != nil {
		return nil, err
	}
	return link.Open(ctx, conn, client, link.Features, relayToken)
}

// openForUser connects to this broker for a client. The caller must authenticate the connection.
func (c *conn) openForUser(ctx context.Context) (*link.Conn, error) {
	conn, err := c.srv.cfg.Broker.Dial(ctx, c.socket.RemoteAddr())
	if err != nil {
		return nil, err
	}
	return link.GreetSuspendable(ctx, conn, fmt.Sprintf("kafka %.64s", c.user.ClientID), c.suspension)
}

// openRelay opens a second connection of the user, on which this broker forwards publishes to their leader.
func (c *conn) openRelay(ctx context.Context) (*link.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, protocol.LookupTimeout)
	defer cancel()
	t, err := c.clusterToken(ctx)
	if err != nil {
		return nil, err
	}
	conn, err := c.srv.cfg.Broker.Dial(ctx, c.socket.RemoteAddr())
	if err != nil {
		return nil, err
	}
	n, err := link.Open(ctx, conn, fmt.Sprintf("kafka relay %.64s", c.user.ClientID), link.Features&^wire.FeatureRouting, t.text)
	if err != nil {
		return nil, err
	}
	return withWrites(ctx, n)
}

// clusterToken returns a token that other brokers accept too. The token of developer mode is not such
// a one, so that mode exchanges its key, which needs the control plane.
func (c *conn) clusterToken(ctx context.Context) (issuedToken, error) {
	if !c.srv.dev() {
		return c.login.credential.Load().clusterToken(ctx)
	}
	local := c.srv.cfg.DevToken()
	return localCredential(c.srv.cfg.ControlPlane, c.srv.cfg.DevKey, local).token(ctx, local)
}

func (c *conn) clusterTokenText(ctx context.Context) (string, error) {
	t, err := c.clusterToken(ctx)
	return t.text, err
}

// withWrites opens a connection's lane for writes. If that fails, it closes the connection.
func withWrites(ctx context.Context, n *link.Conn) (*link.Conn, error) {
	if err := n.OpenWrites(ctx); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}
