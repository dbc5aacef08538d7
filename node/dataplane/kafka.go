// SPDX-License-Identifier: Apache-2.0

package dataplane

import (
	"cmp"
	"context"

	"margay.dev/controlplane/api"
	"margay.dev/kafka"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// OpenKafkaGroups implements [api.DataPlane].
func (d *Dialer) OpenKafkaGroups(b api.Brokers) api.KafkaGroups {
	var up, down []string
	for _, n := range b.Nodes {
		if n.State == control.NodeDown { // it may only have missed a heartbeat
			down = append(down, n.Address)
		} else {
			up = append(up, n.Address)
		}
	}
	return kafka.NewOperator(append(up, down...), b.Token, func(ctx context.Context, address string) (session.Conn, error) {
		return d.dial(ctx, cmp.Or(d.Address, address))
	})
}
