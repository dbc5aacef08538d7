// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/internal/durable"
)

// The files in the certificates' directory, all readable only by their owner. A certificate and its
// key share a file, so that a crash cannot leave a mismatched pair.
const (
	caFile       = "ca-with-key.pem"
	caPublicFile = "ca.pem" // the file that clients get
	serverFile   = "server-with-key.pem"
)

const (
	caLife     = 10 * 365 * 24 * time.Hour
	serverLife = 90 * 24 * time.Hour
	renewAt    = 30 * 24 * time.Hour // before the end
	// clockSlack is how far behind a client's clock may be and still find a new certificate valid.
	clockSlack = time.Hour
)

// CertificateOptions configures the certificates.
type CertificateOptions struct {
	Dir     string
	Cluster string
	// Hosts lists the names and addresses at which clients reach the server, in addition to
	// loopback.
	Hosts  []string
	Wall   func() time.Time
	Logger *slog.Logger
}

// Certificates are the cluster's own CA and the server's certificate from it. Safe for concurrent use.
type Certificates struct {
	o       CertificateOptions
	ca      pair
	mu      sync.Mutex // one change of the server's certificate at a time
	current atomic.Pointer[tls.Certificate]
}

// OpenCertificates loads the certificates, creating a CA if the directory has none. It issues a
// server certificate if that is missing, damaged, from another CA, for other hosts, or about to
// expire. An unreadable or expired CA is never replaced, because every client trusts it.
func OpenCertificates(o CertificateOptions) (*Certificates, error) {
	if err := durable.MakeDir(o.Dir); err != nil {
		return nil, fmt.Errorf("certificates: %w", err)
	}
	c := &Certificates{o: o}
	if err := c.openCA(); err != nil {
		return nil, err
	}
	server, err := readPair(filepath.Join(o.Dir, serverFile))
	switch {
	case err == nil && c.due(server.cert) == "":
		c.current.Store(server.tls())
		return c, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		o.Logger.Warn("cannot read the server certificate; issuing a new one", "error", err)
	}
	return c, c.issue()
}

func (c *Certificates) openCA() error {
	path := filepath.Join(c.o.Dir, caFile)
	ca, err := readPair(path)
	now := c.o.Wall()
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if ca, err = newCA(c.o.Cluster, now); err == nil {
			err = durable.WriteFile(path, ca.pem())
		}
		if err != nil {
			return fmt.Errorf("create CA: %w", err)
		}
		c.o.Logger.Info("created a CA for this cluster", "file", path, "expires", ca.cert.NotAfter)
	case err != nil:
		return fmt.Errorf("read CA: %w: restore the file from a backup, or remove it to create a new CA and update every context", err)
	case !ca.cert.IsCA:
		return fmt.Errorf("read CA %s: the certificate is not a CA", path)
	case now.After(ca.cert.NotAfter):
		return fmt.Errorf("read CA %s: it expired at %s: remove it to create a new CA, and update every context", path, ca.cert.NotAfter.Format(time.RFC3339))
	}
	c.ca = ca
	if err := updateFile(filepath.Join(c.o.Dir, caPublicFile), c.CA()); err != nil {
		return fmt.Errorf("write CA certificate: %w", err)
	}
	return nil
}

// CA is the certificate that clients check the server against, in PEM.
func (c *Certificates) CA() []byte { return certificatePEM(c.ca.cert) }

// TLS returns a server configuration that follows renewals automatically. It has no ALPN protocols;
// the listener adds its own.
func (c *Certificates) TLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return c.current.Load(), nil },
	}
}

// Expires is when the server's certificate ends.
func (c *Certificates) Expires() time.Time { return c.current.Load().Leaf.NotAfter }

// Renew creates a new server certificate if one is due, and reports whether it did.
func (c *Certificates) Renew() (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.due(c.current.Load().Leaf) == "" {
		return false, nil
	}
	return true, c.issue()
}

// Reload reads the server certificate again and reports whether it changed. If the file is missing,
// it issues a new one. If the file is unusable (malformed, expired, from another CA or for other
// hosts), it returns an error and keeps the current certificate.
func (c *Certificates) Reload() (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	server, err := readPair(filepath.Join(c.o.Dir, serverFile))
	if errors.Is(err, fs.ErrNotExist) {
		return true, c.issue()
	}
	if err != nil {
		return false, fmt.Errorf("read server certificate: %w", err)
	}
	if bytes.Equal(server.cert.Raw, c.current.Load().Leaf.Raw) {
		return false, nil
	}
	if why := c.refuse(server.cert); why != "" {
		return false, fmt.Errorf("read server certificate %s: %s", filepath.Join(c.o.Dir, serverFile), why)
	}
	c.current.Store(server.tls())
	return true, nil
}

func (c *Certificates) issue() error {
	if have := c.current.Load(); have != nil {
		c.o.Logger.Info("issuing a new server certificate", "reason", cmp.Or(c.due(have.Leaf), "its file is gone"))
	}
	subject := pkix.Name{CommonName: "margay server of " + c.o.Cluster}
	server, err := newPair(leafTemplate(c.ca, subject, c.o.Hosts, c.o.Wall(), serverLife, x509.ExtKeyUsageServerAuth), &c.ca)
	if err != nil {
		return fmt.Errorf("create server certificate: %w", err)
	}
	// The file is only a cache, and a full disk must not stop the node.
	if err := durable.WriteFile(filepath.Join(c.o.Dir, serverFile), server.pem()); err != nil {
		c.o.Logger.Warn("cannot save the server certificate; using it from memory", "error", err)
	}
	c.current.Store(server.tls())
	return nil
}

// due returns the reason to reissue a certificate, or "".
func (c *Certificates) due(cert *x509.Certificate) string {
	if c.o.Wall().Add(renewAt).After(cert.NotAfter) {
		return "it expires soon"
	}
	return c.refuse(cert)
}

// refuse returns the reason why clients would reject a certificate, or "".
func (c *Certificates) refuse(cert *x509.Certificate) string {
	now := c.o.Wall()
	names, addresses := subjects(c.o.Hosts)
	switch {
	case now.After(cert.NotAfter):
		return "it has expired"
	case now.Before(cert.NotBefore):
		return "it is not valid yet"
	case cert.CheckSignatureFrom(c.ca.cert) != nil:
		return "it is not from this CA"
	case !slices.Equal(cert.DNSNames, names) || !slices.EqualFunc(cert.IPAddresses, addresses, net.IP.Equal):
		return "it is for other hosts"
	}
	return ""
}

// subjects are the hosts of the certificate, each once, in a fixed order.
func subjects(hosts []string) (names []string, addresses []net.IP) {
	for _, h := range append([]string{"localhost", "127.0.0.1", "::1"}, hosts...) {
		if ip := net.ParseIP(h); ip == nil {
			if !slices.Contains(names, h) {
				names = append(names, h)
			}
		} else if !slices.ContainsFunc(addresses, ip.Equal) {
			addresses = append(addresses, ip)
		}
	}
	return names, addresses
}

// ExportCA returns the CA's certificate and private key in PEM format, for a backup.
func (c *Certificates) ExportCA() []byte { return c.ca.pem() }

// ImportCA stores the result of [Certificates.ExportCA] in dir, for [OpenCertificates].
func ImportCA(dir string, pem []byte) error {
	if err := durable.MakeDir(dir); err != nil {
		return err
	}
	return durable.WriteFile(filepath.Join(dir, caFile), pem)
}

// ClusterName returns the name of the cluster whose ca.crt is in dir.
func ClusterName(dir string) (string, error) {
	_, ca, err := readCA(dir)
	if err != nil {
		return "", err
	}
	return clusterOf(ca), nil
}
