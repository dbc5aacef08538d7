// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"crypto/tls"
	"crypto/x509"

	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// Context returns the node's addresses and credentials.
func (n *Node) Context() control.Context { return n.info.Context }

// Dial opens a QUIC connection to a broker, for tests that send their own frames. The connection is
// not authenticated, and is closed when the test ends.
func (n *Node) Dial(address string, cfg session.Config) session.Conn {
	t, network := n.b.t, n.b.Network
	t.Helper()
	trust := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: NodeAddress().Addr().String()}
	trust.RootCAs.AppendCertsFromPEM([]byte(n.info.Context.CA))
	conn, err := session.DialQUIC(t.Context(), network.ClientSocket(network.NewHost()), address, trust, cfg)
	if err != nil {
		t.Fatalf("dial %s: %v", address, err)
	}
	t.Cleanup(func() { _ = conn.Close(0, "") })
	return conn
}
