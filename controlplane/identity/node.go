// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"sync/atomic"
	"time"

	"margay.dev/wire/control"
)

// Node holds the certificate of a broker or control-plane instance, and the cluster's CA. The TLS
// configurations that it returns follow [Node.Reload]. It is safe for concurrent use.
type Node struct {
	dir, name, cluster string
	ca                 []byte
	pool               *x509.CertPool
	current            atomic.Pointer[tls.Certificate]
}

// LoadNode reads ca.crt, NAME.crt and NAME.key from dir. The certificate must be valid, issued by
// the CA, and have name as its common name.
func LoadNode(dir, name string) (*Node, error) {
	if err := CheckNode(name); err != nil {
		return nil, err
	}
	text, ca, err := readCA(dir)
	if err != nil {
		return nil, err
	}
	n := &Node{dir: dir, name: name, cluster: clusterOf(ca), ca: text, pool: x509.NewCertPool()}
	n.pool.AppendCertsFromPEM(text)
	if _, err := n.Reload(); err != nil {
		return nil, err
	}
	return n, nil
}

func readCA(dir string) ([]byte, *x509.Certificate, error) {
	path := certPath(dir, caName)
	text, err := ReadPEM(path)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA: %w", err)
	}
	block, _ := pem.Decode(text)
	if block == nil {
		return nil, nil, fmt.Errorf("read CA: %s holds no PEM certificate", path)
	}
	ca, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return nil, nil, fmt.Errorf("read CA %s: %w", path, err)
	}
	return text, ca, nil
}

// clusterOf returns the CA's organization. If that is not a valid name, as with a CA from another
// tool, it derives a name from the subject.
func clusterOf(ca *x509.Certificate) string {
	if o := ca.Subject.Organization; len(o) == 1 && control.ValidName(o[0]) {
		return o[0]
	}
	return fmt.Sprintf("margay-%.6x", sha256.Sum256(ca.RawSubject))
}

// Reload reads the certificate and key again and reports whether they changed. After an error the
// previous certificate stays in use.
func (n *Node) Reload() (bool, error) {
	path := certPath(n.dir, n.name)
	c, err := loadKeyPair(path, keyPath(n.dir, n.name))
	if err != nil {
		return false, fmt.Errorf("read certificate: %w", err)
	}
	if cn := c.Leaf.Subject.CommonName; cn != n.name {
		return false, fmt.Errorf("certificate %s is for node %q, not %q", path, cn, n.name)
	}
	options := x509.VerifyOptions{Roots: n.pool, Intermediates: x509.NewCertPool()}
	for _, der := range c.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(intermediate)
		}
	}
	if _, err := c.Leaf.Verify(options); err != nil {
		return false, fmt.Errorf("verify certificate %s against ca.crt: %w", path, err)
	}
	old := n.current.Swap(&c)
	return old == nil || !old.Leaf.Equal(c.Leaf), nil
}

// Cluster returns the cluster's name, as given by the CA.
func (n *Node) Cluster() string { return n.cluster }

// CA returns the CA certificate in PEM format.
func (n *Node) CA() []byte { return bytes.Clone(n.ca) }

// Expires returns the time at which the node's certificate expires.
func (n *Node) Expires() time.Time { return n.current.Load().Leaf.NotAfter }

// ServerTLS returns a configuration for a listener that does not ask for client certificates.
func (n *Node) ServerTLS() *tls.Config {
	return &tls.Config{
		MinVersion:     tls.VersionTLS13,
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.current.Load(), nil },
	}
}

// PeerTLS returns a configuration for a listener that requires a client certificate from the CA.
func (n *Node) PeerTLS() *tls.Config {
	c := n.ServerTLS()
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, n.pool
	return c
}

// ClientTLS returns a configuration that presents the node's certificate and verifies the server
// against the CA. If serverName is empty, the dialer fills in the host.
func (n *Node) ClientTLS(serverName string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: n.pool, ServerName: serverName,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return n.current.Load(), nil
		},
	}
}
