// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"context"
	"fmt"
	"sync"

	"margay.dev/node/internal/server"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// kafkaGroups implements [kafka.Groups].
type kafkaGroups struct {
	node  *server.Node
	plane server.ControlPlane
	token func() string // returns the broker's own token for the groups' cache
}

func newKafkaGroups(n *server.Node, plane server.ControlPlane) kafkaGroups {
	return kafkaGroups{
		node:  n,
		plane: plane,
		token: sync.OnceValue(func() string {
			return n.Broker.LocalToken("", token.Grant{
				Actions:  []token.Action{token.Read, token.Write},
				Resource: control.KafkaGroupsLog,
			})
		}),
	}
}

func (g kafkaGroups) Token() string { return g.token() }

func (g kafkaGroups) CreateCache(ctx context.Context) error {
	return g.plane.Kafka.CreateKafkaGroups(ctx)
}

func (g kafkaGroups) DialBroker(ctx context.Context, address string) (session.Conn, error) {
	cluster := g.node.Role.Cluster()
	if cluster == nil {
		return nil, fmt.Errorf("connect to broker %s: a single node has no peers", address)
	}
	return cluster.Peers.DialClient(ctx, address)
}
