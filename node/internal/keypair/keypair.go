// SPDX-License-Identifier: Apache-2.0

// Package keypair loads and reloads the operator's own certificate for clients.
package keypair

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

// ErrUnusable is wrapped by the error for a certificate, key or CA file that cannot be used.
var ErrUnusable = errors.New("unusable certificate")

// Config has the fields of [margay.dev/node.TLS], which documents them.
type Config struct {
	Names     []string
	Cert, Key string
	CA        string
}

// Pair is a certificate that is read from files and can be replaced while the node runs.
type Pair struct {
	CA    []byte         // the CA file's PEM text; nil if the system's roots apply
	Roots *x509.CertPool // the certificates in CA; nil if the system's roots apply

	files   Config
	host    string // the advertised host, for which the certificate must be valid
	wall    func() time.Time
	current atomic.Pointer[tls.Certificate]
	expires atomic.Pointer[time.Time] // when the current certificate chain expires
}

// Load reads the CA and the certificate, which must be valid for host.
func Load(files Config, host string, wall func() time.Time) (*Pair, error) {
	k := &Pair{files: files, host: host, wall: wall}
	if files.CA != "" {
		if err := k.loadCA(); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnusable, err)
		}
	}
	if _, err := k.Reload(); err != nil {
		return nil, err
	}
	return k, nil
}

func (k *Pair) loadCA() (err error) {
	if k.CA, err = identity.ReadPEM(k.files.CA); err != nil {
		return err
	}
	if bytes.Contains(k.CA, []byte("PRIVATE KEY")) { // the file is copied into contexts
		return fmt.Errorf("the CA file %s contains a private key", k.files.CA)
	}
	k.Roots = x509.NewCertPool()
	if !k.Roots.AppendCertsFromPEM(k.CA) {
		return fmt.Errorf("%s contains no PEM certificate", k.files.CA)
	}
	return nil
}

// Reload reads the certificate and reports whether it changed. After an error the old one stays.
func (k *Pair) Reload() (bool, error) {
	cert, chains, err := k.read()
	if err != nil {
		return false, fmt.Errorf("%w %s: %w", ErrUnusable, k.files.Cert, err)
	}
	k.expires.Store(new(identity.ChainExpiry(chains)))
	old := k.current.Swap(cert)
	return old == nil || !old.Leaf.Equal(cert.Leaf), nil
}

func (k *Pair) read() (*tls.Certificate, [][]*x509.Certificate, error) {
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
	options := x509.VerifyOptions{Roots: k.Roots, Intermediates: x509.NewCertPool(), CurrentTime: k.wall()}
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

// ServerTLS returns a TLS configuration that presents the current certificate.
func (k *Pair) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return k.current.Load(), nil },
	}
}

// Expires returns when the current certificate chain expires.
func (k *Pair) Expires() time.Time { return *k.expires.Load() }
