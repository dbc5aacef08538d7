// SPDX-License-Identifier: Apache-2.0

package role

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"strings"

	"margay.dev/controlplane/identity"
	"margay.dev/node/internal/keypair"
	"margay.dev/node/internal/server"
	"margay.dev/wire/control"
)

// ControlPlane implements [server.Role].
func (m *Member) ControlPlane() server.ControlPlane {
	rest := control.ClientConfig{Address: strings.Join(m.ControlPlanes, ","), TLS: m.instanceTLS()}
	if m.Dialer != nil {
		rest.Dial = m.Dialer.DialContext
	}
	agent := m.cluster.Agent
	return server.ControlPlane{
		Client: rest, Kafka: agent, CreateSchemas: agent.CreateSchemas,
		RecordAudit: agent.RecordAudit,
	}
}

// AdminKey derives the key from the control plane's secret, which only a local cluster has in Certs.
func (m *Member) AdminKey() (string, error) {
	key, err := identity.AdminKey(m.Certs)
	if err != nil {
		return "", fmt.Errorf("%w: kafka.dev on a broker works only in a local cluster: %w", keypair.ErrUnusable, err)
	}
	return key, nil
}

// instanceTLS returns the configuration for connections to the control plane. The CAs of a joined node
// change in a rotation, whereas a [tls.Config] has fixed ones, so such a node verifies the chain itself.
func (m *Member) instanceTLS() *tls.Config {
	c := m.verifyInstances.AddTo(m.Cert.ClientTLS(""))
	if m.verifyInstances == nil {
		return c
	}
	checkKey := c.VerifyConnection
	c.InsecureSkipVerify = true // VerifyConnection does it, with the current CAs
	c.VerifyConnection = func(s tls.ConnectionState) (err error) {
		// ServerName is empty for an IP address. The key identifies the member in either case.
		options := x509.VerifyOptions{Roots: m.Cert.ClientTLS("").RootCAs, DNSName: s.ServerName}
		if s.VerifiedChains, err = s.PeerCertificates[0].Verify(options); err != nil {
			return &tls.CertificateVerificationError{UnverifiedCertificates: s.PeerCertificates, Err: err}
		}
		return checkKey(s)
	}
	return c
}
