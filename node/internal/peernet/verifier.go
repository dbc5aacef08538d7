// SPDX-License-Identifier: Apache-2.0

package peernet

import (
	"crypto/tls"
	"errors"
	"fmt"
	"sync/atomic"

	"margay.dev/controlplane/identity"
)

// Every joined node holds the CA's key, also after its removal. The checks in this file therefore compare
// the other side's public key with the catalog's. They run within the TLS handshake, before any secret is sent.

// Verifier is a check of TLS connections that can be set after the configuration is in use. It refuses
// all connections until then.
type Verifier struct {
	check atomic.Pointer[func(tls.ConnectionState) error]
}

// Set installs the check.
func (v *Verifier) Set(check func(tls.ConnectionState) error) { v.check.Store(&check) }

// AddTo makes a configuration run the check, and returns it. A nil Verifier adds nothing.
func (v *Verifier) AddTo(c *tls.Config) *tls.Config {
	if v == nil {
		return c
	}
	c.VerifyConnection = func(s tls.ConnectionState) error {
		if check := v.check.Load(); check != nil {
			return (*check)(s)
		}
		return errors.New("this node has yet to load the catalog")
	}
	return c
}

// VerifyBroker returns the check of replication connections. keyOf reads the broker's catalog, which
// stays current even if this node's own instance cannot follow its leader.
func VerifyBroker(keyOf func(node string) (key string, registered bool)) func(tls.ConnectionState) error {
	return func(s tls.ConnectionState) error {
		if len(s.PeerCertificates) == 0 {
			return errors.New("the other broker presented no certificate")
		}
		leaf := s.PeerCertificates[0]
		switch key, registered := keyOf(leaf.Subject.CommonName); {
		case !registered:
			return fmt.Errorf("broker %.100q is not registered with the control plane", leaf.Subject.CommonName)
		case key != "" && key != identity.PublicKey(leaf):
			return fmt.Errorf("broker %s did not present the key with which it was admitted", leaf.Subject.CommonName)
		}
		return nil
	}
}
