// SPDX-License-Identifier: Apache-2.0

package identity

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/wire/control"
	"margay.dev/wire/netdial"
)

// Node holds the certificate of a broker or control-plane instance, and the cluster's CA. The TLS
// configurations that it returns follow [Node.Reload]. It is safe for concurrent use.
type Node struct {
	dir, name, cluster string
	reloading          sync.Mutex
	roots              atomic.Pointer[roots]
	current            atomic.Pointer[tls.Certificate]
	expires            atomic.Int64             // expiry of the chain, in Unix seconds
	dialed             atomic.Pointer[[]string] // nil if any host may be in use
}

// roots is the content of ca.crt.
type roots struct {
	text []byte
	pool *x509.CertPool
}

func newRoots(text []byte) *roots {
	r := &roots{text: text, pool: x509.NewCertPool()}
	r.pool.AppendCertsFromPEM(text)
	return r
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
	n := &Node{dir: dir, name: name, cluster: clusterOf(ca)}
	n.roots.Store(newRoots(text))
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

// Reload reads the certificate and key again and reports whether they changed. It refuses a
// certificate that lacks a use or a host of the current one; see [Node.SetDialedHosts]. After an
// error the previous certificate stays in use.
//
// A joined node also reads ca.crt again. Its CAs apply to the configurations that are returned afterwards.
func (n *Node) Reload() (bool, error) {
	n.reloading.Lock()
	defer n.reloading.Unlock()
	path := certPath(n.dir, n.name)
	c, err := loadKeyPair(path, keyPath(n.dir, n.name))
	if err != nil {
		return false, fmt.Errorf("read certificate: %w", err)
	}
	if cn := c.Leaf.Subject.CommonName; cn != n.name {
		return false, fmt.Errorf("certificate %s is for node %q, not %q", path, cn, n.name)
	}
	trusted := n.roots.Load()
	if MemberID(c.Leaf) != "" {
		text, _, err := readCA(n.dir)
		if err != nil {
			return false, err
		}
		trusted = newRoots(text)
	}
	options := x509.VerifyOptions{Roots: trusted.pool, Intermediates: x509.NewCertPool()}
	for _, der := range c.Certificate[1:] {
		if intermediate, err := x509.ParseCertificate(der); err == nil {
			options.Intermediates.AddCert(intermediate)
		}
	}
	chains, err := c.Leaf.Verify(options)
	if err != nil {
		return false, fmt.Errorf("verify certificate %s against ca.crt: %w", path, err)
	}
	if err := n.checkSuccessor(c.Leaf); err != nil {
		return false, fmt.Errorf("certificate %s %w", path, err)
	}
	n.roots.Store(trusted)
	n.expires.Store(ChainExpiry(chains).Unix())
	old := n.current.Swap(&c)
	return old == nil || !old.Leaf.Equal(c.Leaf), nil
}

// SetDialedHosts names the hosts under which clients and peers reach the node. [Node.Reload] then
// accepts a certificate that drops other hosts.
func (n *Node) SetDialedHosts(hosts ...string) { n.dialed.Store(&hosts) }

// checkSuccessor returns an error if next would fail a handshake that the current certificate passes.
func (n *Node) checkSuccessor(next *x509.Certificate) error {
	current := n.current.Load()
	if current == nil {
		return nil
	}
	hosts := hostsOf(current.Leaf)
	if dialed := n.dialed.Load(); dialed != nil {
		hosts = *dialed
	}
	if mayJoin(current.Leaf) && !mayJoin(next) {
		return errors.New("is not valid for client authentication: issue it with --role broker or controlplane")
	}
	for _, host := range hosts {
		if current.Leaf.VerifyHostname(host) == nil && next.VerifyHostname(host) != nil {
			return fmt.Errorf("does not cover %s, unlike the current one: issue it with --host %[1]s, or restart if nothing dials that host", host)
		}
	}
	return nil
}

// ChainExpiry returns when the last of the verified chains stops being valid.
func ChainExpiry(chains [][]*x509.Certificate) (end time.Time) {
	for _, chain := range chains {
		first := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		if first.NotAfter.After(end) {
			end = first.NotAfter
		}
	}
	return end
}

// ExpiryCheck returns the status check of a server certificate that expires at end.
func ExpiryCheck(end, now time.Time) control.StatusCheck {
	c := control.StatusCheck{Name: "certificate", OK: !now.After(end)}
	if !c.OK {
		c.Reason = "the certificate expired at " + end.UTC().Format(time.RFC3339) + ", so new clients cannot connect: renew it, or correct the clock"
	}
	return c
}

// Cluster returns the cluster's name, as given by the CA.
func (n *Node) Cluster() string { return n.cluster }

// CA returns the CA certificate in PEM format.
func (n *Node) CA() []byte { return bytes.Clone(n.roots.Load().text) }

// Expires returns the time at which the node's certificate or one of its issuers expires.
func (n *Node) Expires() time.Time { return time.Unix(n.expires.Load(), 0).UTC() }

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
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, n.roots.Load().pool
	return c
}

// ClientTLS returns a configuration that presents the node's certificate and verifies the server
// against the CA. If serverName is empty, the dialer fills in the host.
func (n *Node) ClientTLS(serverName string) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, RootCAs: n.roots.Load().pool, ServerName: serverName, CurvePreferences: netdial.Curves(),
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return n.current.Load(), nil
		},
	}
}
