// SPDX-License-Identifier: Apache-2.0

package node

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/controlplane/identity"
)

// ErrCertificate is wrapped by the error for a certificate, key or CA file that cannot be used.
var ErrCertificate = errors.New("unusable certificate")

// TLS selects the certificate that clients see. By default a single node generates one, and a
// cluster's broker presents its node certificate.
type TLS struct {
	// Names are additional host names and IP addresses for a generated certificate.
	Names []string
	// Cert and Key are PEM files with the operator's own certificate chain and its private key.
	Cert, Key string
	// CA is a PEM file with the authority that issued Cert. If empty, the system's roots apply.
	CA string
}

// keyPair is a certificate that is read from files and can be replaced while the node runs.
type keyPair struct {
	files TLS
	host  string // the certificate must be valid for it
	wall  func() time.Time

	ca      []byte
	roots   *x509.CertPool // nil for the system's
	current atomic.Pointer[tls.Certificate]
	expires atomic.Pointer[time.Time] // when the current certificate chain expires
}

// load reads the CA and the certificate for the first time.
func (k *keyPair) load() (err error) {
	if k.files.CA != "" {
		if k.ca, err = identity.ReadPEM(k.files.CA); err != nil {
			return fmt.Errorf("%w: %w", ErrCertificate, err)
		}
		if bytes.Contains(k.ca, []byte("PRIVATE KEY")) { // the file is copied into contexts
			return fmt.Errorf("%w: the CA file %s contains a private key", ErrCertificate, k.files.CA)
		}
		if k.roots = x509.NewCertPool(); !k.roots.AppendCertsFromPEM(k.ca) {
			return fmt.Errorf("%w: %s contains no PEM certificate", ErrCertificate, k.files.CA)
		}
	}
	_, err = k.reload()
	return err
}

// reload reads the certificate and reports whether it changed. After an error the old one stays.
func (k *keyPair) reload() (bool, error) {
	cert, chains, err := k.read()
	if err != nil {
		return false, fmt.Errorf("%w %s: %w", ErrCertificate, k.files.Cert, err)
	}
	k.expires.Store(new(identity.ChainExpiry(chains)))
	old := k.current.Swap(cert)
	return old == nil || !old.Leaf.Equal(cert.Leaf), nil
}

func (k *keyPair) read() (*tls.Certificate, [][]*x509.Certificate, error) {
	chain, err := identity.ReadPEM(k.files.Cert)
	if err != nil {
		return nil, nil, err
	}
	key, err := identity.ReadPEM(k.files.Key)
	if err != nil {
		return nil, nil, err
	}
	cert, err := tls.X509KeyPair(chain, key)
	if err != nil {
		return nil, nil, err
	}
	options := x509.VerifyOptions{Roots: k.roots, Intermediates: x509.NewCertPool(), CurrentTime: k.wall()}
	options.Intermediates.AppendCertsFromPEM(chain)
	chains, err := cert.Leaf.Verify(options)
	if err != nil {
		return nil, nil, err
	}
	if err := cert.Leaf.VerifyHostname(k.host); err != nil {
		return nil, nil, fmt.Errorf("the certificate does not cover the advertised host: %w", err)
	}
	return &cert, chains, nil
}

// config returns a TLS configuration that presents the current certificate.
func (k *keyPair) config() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return k.current.Load(), nil },
	}
}
