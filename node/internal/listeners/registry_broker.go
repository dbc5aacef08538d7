// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"
	"net"

	"margay.dev/kafka"
	"margay.dev/node/internal/server"
	"margay.dev/router"
	"margay.dev/schemas/registry"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// registryBroker implements [registry.Broker]. The node creates its broker after the listeners.
type registryBroker struct {
	node   *server.Node
	memory *session.MemoryListener
	logins *kafka.Authenticator
	token  func() string // returns this broker's own token for the cache
}

// cache returns nil if the broker does not know the registry's cache.
func (b *registryBroker) cache() *router.Log {
	if l, found := b.node.Broker.Routes().Load().ByName(control.SchemasLog); found && len(l.Shards) > 0 {
		return l
	}
	return nil
}

func (b *registryBroker) Locate() (registry.Location, <-chan struct{}) {
	changed := b.node.Broker.Routes().Changed() // before the routes, so that no change is missed
	l := b.cache()
	if l == nil {
		return registry.Location{}, changed
	}
	return registry.Location{Log: batch.LogID(l.ID), Leader: l.Shards[0].Leader, Generation: l.Shards[0].Generation}, changed
}

func (b *registryBroker) Connect(ctx context.Context, leader string) (session.Conn, string, error) {
	if leader == b.node.ID.Node {
		conn, err := b.memory.Dial(ctx, &net.UnixAddr{Net: "memory", Name: "memory"})
		return conn, b.token(), err
	}
	// The token is a secret of that broker, so it must go to no other's address.
	l, cluster, relayToken := b.cache(), b.node.Role.Cluster(), b.node.Broker.RelayToken(leader)
	if l == nil || l.Shards[0].Leader != leader || cluster == nil || relayToken == "" {
		return nil, "", code.New(code.Unavailable, "it has not been reachable")
	}
	conn, err := cluster.Peers.DialClient(ctx, l.Shards[0].Address)
	return conn, relayToken, err
}

func (b *registryBroker) CreateCache(ctx context.Context) error {
	return b.node.Role.ControlPlane().CreateSchemas(ctx)
}

func (b *registryBroker) Login(ctx context.Context, secret, host string) (*token.Claims, error) {
	return b.logins.Claims(ctx, secret, host)
}

func (b *registryBroker) IsCache(log string) bool {
	l, found := b.node.Broker.Routes().Load().ByName(log)
	if !found {
		return false
	}
	info, _ := l.Info.(*control.Log)
	return info != nil && info.Keep == control.KeepNewest
}
