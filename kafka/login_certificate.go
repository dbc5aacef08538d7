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

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/sasl"
	"margay.dev/wire/wait"
)

// clientCertificate describes a certificate that the TLS handshake has verified.
type clientCertificate struct {
	subject  string
	user     brokerapi.LoginName
	expires  time.Time // when the last of its chains expires
	mapped   bool      // a valid key had its subject at the handshake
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
func (c *conn) noteCertificate(ctx context.Context, chains [][]*x509.Certificate) {
	cfg := &c.srv.cfg.Logins
	if len(chains) == 0 || cfg.ClientCAs == nil {
		return
	}
	var hosts []string
	for _, b := range c.srv.catalog.Listeners() {
		hosts = append(hosts, b.Host)
	}
	subject, err := brokerapi.SubjectOf(chains[0][0])
	cert := &clientCertificate{subject: subject, user: brokerapi.CertificateUser(subject), unusable: err}
	for _, chain := range chains {
		if cfg.IsNodeCertificate(chain, hosts) {
			cert.unusable = fmt.Errorf("%.300s: a node's certificate cannot log in a client", cert.user)
		}
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(cert.expires) {
			cert.expires = first.NotAfter
		}
	}
	cert.mapped = cert.unusable == nil && cert.hasKey(cfg)
	c.login.certificate = cert
	if cert.mapped {
		c.running.Go(func() { c.watchCertificate(ctx, cert) })
	}
}

// hasKey reports whether a key has the certificate's subject, and neither has expired.
func (cert *clientCertificate) hasKey(cfg *Logins) bool {
	l, _ := cfg.Directory.KnownLogin(cert.user)
	now := cfg.Wall()
	return l.Exists() && !now.After(cert.expires) && (l.ExpiresAt.IsZero() || now.Before(l.ExpiresAt))
}

// watchCertificate closes a connection that loses its key before its first request. Until then it is exempt
// from the login timeout, and has no token that the broker could revoke.
func (c *conn) watchCertificate(ctx context.Context, cert *clientCertificate) {
	for wait.Sleep(ctx, time.Second) && c.login.credential.Load() == nil {
		if !cert.hasKey(&c.srv.cfg.Logins) {
			c.stop(fmt.Errorf("%w: %.300s: the certificate or its key is no longer valid", errLogin, cert.user))
		}
	}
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
			return cert.unknownSubject(cfg)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return c.logIn(ctx, sasl.Scope{Namespace: l.Namespace}, loginProof{cfg.Directory, l.LoginRef}, cert.expires)
}

// unknownSubject explains in the log why the certificate has no key. Tools print subjects in either
// order. A key with the reverse order must not match, because its author may have meant that subject.
func (cert *clientCertificate) unknownSubject(cfg *Logins) error {
	reversed := brokerapi.ReverseSubject(cert.subject)
	l, _ := cfg.Directory.KnownLogin(brokerapi.CertificateUser(reversed))
	if !l.Exists() {
		return errors.New("no key has this subject; see `margay key update --subject`")
	}
	return fmt.Errorf("no key has this subject, but one of tenant %s has it in reverse order, as %.300s: "+
		"find it with `margay key list`, and correct it with `margay key update --subject`", l.Tenant, reversed)
}
