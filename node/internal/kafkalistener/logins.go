// SPDX-License-Identifier: Apache-2.0

package kafkalistener

import (
	"time"

	"margay.dev/kafka"
)

// VerifyKey implements [kafka.KeyVerifier]. A single node has no outages, so it verifies no key.
func (b kafkaBroker) VerifyKey(apiKey string) (kafka.VerifiedKey, bool) {
	cluster := b.node.Role.Cluster()
	if cluster == nil {
		return kafka.VerifiedKey{}, false
	}
	claims, ok := cluster.Agent.KeyClaims(apiKey)
	if !ok {
		return kafka.VerifiedKey{}, false
	}
	now := b.node.Config.Wall()
	outage := cluster.Agent.Outage()
	v := kafka.VerifiedKey{Outage: outage > 0, Life: cluster.TokenGrace - outage}
	if !claims.ExpiresAt.IsZero() {
		v.Expired = !now.Before(claims.ExpiresAt)
		v.Life = min(v.Life, claims.ExpiresAt.Sub(now))
	}
	v.Token = func() (string, error) { return b.node.Broker.SignLocally(claims, v.Life+time.Second) } // expiries are rounded down
	return v, true
}
