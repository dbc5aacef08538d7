// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/sasl"
)

// Logins selects how clients log in. The zero value admits only SASL/PLAIN.
type Logins struct {
	// Mechanisms lists the SASL mechanisms, with commas between them: PLAIN, SCRAM-SHA-256, SCRAM-SHA-512 and
	// OAUTHBEARER. The default is PLAIN, and "none" admits only client certificates.
	Mechanisms string
	// ClientCAs verifies client certificates. If it is nil, the listener asks for none.
	ClientCAs *x509.CertPool
	// IsNodeCertificate is required with ClientCAs. It reports whether a chain, with its leaf first, belongs to
	// a node. hosts are the advertised hosts of the brokers.
	IsNodeCertificate func(chain []*x509.Certificate, hosts []string) bool
	// Directory is required for every login other than PLAIN.
	Directory Directory
	// Wall is the clock by which certificates and tokens expire. The default is [time.Now].
	Wall func() time.Time
}

// Directory serves the logins in which a client sends no API key. It must be safe for concurrent use.
type Directory interface {
	// KnownLogin reads the broker's own copy of the keys, without I/O. If the login is unknown or revoked, the
	// results are zero.
	KnownLogin(name brokerapi.LoginName) (brokerapi.Login, VerifiedKey)
	// FetchLogin asks the control plane. If there is no such login, the result is zero.
	FetchLogin(ctx context.Context, name brokerapi.LoginName) (brokerapi.Login, error)
	// LoginToken asks the control plane for the token of a login whose proof the caller has checked.
	LoginToken(ctx context.Context, ref brokerapi.LoginRef) (brokerapi.LoginToken, error)
	// VerifyIDToken checks an ID token without the control plane. It may contact the issuer. If provider is
	// empty, the token's issuer selects it and the tenant.
	VerifyIDToken(ctx context.Context, tenant, provider, idToken string) (VerifiedKey, error)
}

// CheckMechanisms returns an error if list is not valid as [Logins.Mechanisms] of a listener with or without
// client certificates.
func CheckMechanisms(list string, certificates bool) error {
	known := []string{sasl.Plain, sasl.SCRAM256, sasl.SCRAM512, sasl.OAuthBearer}
	mechanisms := splitMechanisms(list)
	if len(mechanisms) == 0 && !certificates {
		return errors.New("without a SASL mechanism, clients need a CA for their certificates")
	}
	for _, m := range mechanisms {
		if !slices.Contains(known, m) {
			return fmt.Errorf("SASL mechanism %.40q is not one of %s", m, strings.Join(known, ", "))
		}
	}
	return nil
}

func splitMechanisms(list string) []string {
	if strings.EqualFold(list, "none") {
		return nil
	}
	return strings.Fields(strings.ReplaceAll(strings.ToUpper(cmp.Or(list, sasl.Plain)), ",", " "))
}

func (c *Config) checkLogins() error {
	l := &c.Logins
	onlyPlain := l.ClientCAs == nil && slices.Equal(splitMechanisms(l.Mechanisms), []string{sasl.Plain})
	switch {
	case onlyPlain:
		return nil
	case c.DevKey != "":
		return errors.New("developer mode has no logins")
	case l.Directory == nil:
		return errors.New("logins other than PLAIN require a Directory")
	case l.ClientCAs != nil && (c.TLS == nil || l.IsNodeCertificate == nil):
		return errors.New("client certificates require TLS and IsNodeCertificate")
	}
	return CheckMechanisms(l.Mechanisms, l.ClientCAs != nil)
}
