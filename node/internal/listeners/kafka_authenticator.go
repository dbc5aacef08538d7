// SPDX-License-Identifier: Apache-2.0

package listeners

import (
	"margay.dev/kafka"
	"margay.dev/node/internal/server"
)

// NewAuthenticator checks logins for another listener of a node, which need not serve Kafka clients. Call it from
// [server.Listener.Open]. To outlast an outage of the control plane, a cluster's broker must follow the keys.
func NewAuthenticator(n *server.Node, userAgent string) *kafka.Authenticator {
	plane := n.Role.ControlPlane()
	rest := plane.Client
	rest.UserAgent = userAgent
	return kafka.NewAuthenticator(kafkaBroker{node: n, plane: plane}, rest)
}
