// SPDX-License-Identifier: Apache-2.0

package node

import (
	"time"

	"margay.dev/kafka"
)

// VerifyKey implements [kafka.KeyVerifier]. A single node has no outages, so it verifies no key.
func (b kafkaBroker) VerifyKey(apiKey string) (kafka.VerifiedKey, bool) {
	m, ok := b.node.member()
	if !ok {
		return kafka.VerifiedKey{}, false
	}
	claims, ok := m.agent.KeyClaims(apiKey)
	if !ok {
		return kafka.VerifiedKey{}, false
	}
	now, outage := b.node.cfg.Wall(), m.agent.Outage()
	v := kafka.VerifiedKey{Outage: outage > 0, Life: m.TokenGrace - outage}
	if !claims.ExpiresAt.IsZero() {
		v.Expired = !now.Before(claims.ExpiresAt)
		v.Life = min(v.Life, claims.ExpiresAt.Sub(now))
	}
	v.Token = func() (string, error) { return b.node.broker.SignLocally(claims, v.Life+time.Second) } // expiries are rounded down
	return v, true
}
