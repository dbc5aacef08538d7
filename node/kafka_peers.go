// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"fmt"

	"margay.dev/wire/session"
)

// DialBroker implements kafka.PeerDialer.
func (g kafkaGroups) DialBroker(ctx context.Context, address string) (session.Conn, error) {
	m, ok := g.node.member()
	if !ok {
		return nil, fmt.Errorf("connect to broker %s: a single node has no peers", address)
	}
	return m.peers.dialClient(ctx, address)
}
