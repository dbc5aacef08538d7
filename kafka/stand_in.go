// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"time"
)

const (
	// exchangePatience limits an exchange if there is a token to fall back on. A control plane that
	// hangs must not use up the time for a login.
	exchangePatience = 2 * time.Second
	// standInRenewal is how long a stand-in token is used before the control plane is tried again.
	standInRenewal = 30 * time.Second
)

// KeyVerifier is the part of a [Broker] that verifies API keys. While the control plane is
// unreachable, logins then use stand-in tokens, which the broker signs for itself.
type KeyVerifier interface {
	// VerifyKey reports false if the key is unknown to the broker, wrong or revoked. It does no I/O.
	VerifyKey(apiKey string) (VerifiedKey, bool)
}

// VerifiedKey describes an API key that a [KeyVerifier] knows.
type VerifiedKey struct {
	// Expired reports that the key has expired.
	Expired bool
	// Outage reports that the broker has lost contact with the control plane.
	Outage bool
	// Life is the time until the key expires or the token grace ends. It may be negative.
	Life time.Duration
	// Token returns a stand-in token that lasts for Life.
	Token func() (string, error)
}

// noKeys is a [KeyVerifier] that knows no key.
type noKeys struct{}

func (noKeys) VerifyKey(string) (VerifiedKey, bool) { return VerifiedKey{}, false }

// standIn returns a stand-in token for a key whose Life is positive.
func (v VerifiedKey) standIn() (issuedToken, error) {
	text, err := v.Token()
	if err != nil {
		return issuedToken{}, fmt.Errorf("sign a stand-in token: %w", err)
	}
	now := time.Now()
	return issuedToken{text: text, renewAt: now.Add(min(standInRenewal, v.Life)), standInUntil: now.Add(v.Life)}, nil
}
