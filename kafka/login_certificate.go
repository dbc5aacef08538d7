// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/kafka/internal/sasl"
	"margay.dev/wire/control/brokerapi"
)

// clientCertificate describes a certificate that the TLS handshake has verified.
type clientCertificate struct {
	user     brokerapi.LoginName
	expires  time.Time // when the last of its chains expires
	mapped   bool      // a key had its subject at the handshake
	unusable error     // why it cannot log in, whatever the keys are
}

// withClientCertificates makes certificates optional, because SASL shares the port.
func withClientCertificates(server *tls.Config, l *Logins) *tls.Config {
	cfg := server.Clone()
	cfg.ClientAuth = tls.VerifyClientCertIfGiven
	cfg.ClientCAs = l.ClientCAs
	cfg.Time = l.Wall
	return cfg
}

// noteCertificate records the result of the handshake. The login must wait for a request, which shows whether
// the client uses SASL.
func (c *conn) noteCertificate(chains [][]*x509.Certificate) {
	cfg := &c.srv.cfg.Logins
	if len(chains) == 0 || cfg.ClientCAs == nil {
		return
	}
	var hosts []string
	for _, b := range c.srv.catalog.Listeners() {
		hosts = append(hosts, b.Host)
	}
	subject, err := brokerapi.SubjectOf(chains[0][0])
	cert := &clientCertificate{user: brokerapi.CertificateUser(subject), unusable: err}
	for _, chain := range chains {
		if cfg.IsNodeCertificate(chain, hosts) {
			cert.unusable = fmt.Errorf("%.300s: a node's certificate cannot log in a client", cert.user)
		}
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(cert.expires) {
			cert.expires = first.NotAfter
		}
	}
	l, _ := cfg.Directory.KnownLogin(cert.user)
	cert.mapped = l.Exists() && cert.unusable == nil
	c.login.certificate = cert
}

func (c *conn) certificateLogin(ctx context.Context, clientID string) error {
	cert, cfg := c.login.certificate, &c.srv.cfg.Logins
	if cert.unusable != nil {
		return cert.unusable
	}
	if cfg.Wall().After(cert.expires) { // since the handshake
		return fmt.Errorf("%.300s: the certificate has expired", cert.user)
	}
	c.restartLoginTimeout()
	c.login.clientID = clientID
	l, err := c.findLogin(ctx, cert.user, func(l brokerapi.Login) error {
		if !l.Exists() {
			return errors.New("no key has this subject; see `margay key update --subject`")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.logIn(ctx, sasl.Scope{Tenant: l.Tenant, Namespace: l.Namespace}, loginProof{cfg.Directory, l.LoginRef}, cert.expires)
}
