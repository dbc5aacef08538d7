// SPDX-License-Identifier: Apache-2.0

package session

import (
	"crypto/tls"
	"crypto/x509"
)

// PeerCertificate returns the leaf certificate of the other side of c, a dialed or accepted
// connection. It returns nil unless crypto/tls verified that certificate against RootCAs or
// ClientCAs. A check made only in a VerifyConnection callback does not count.
func PeerCertificate(c Conn) *x509.Certificate {
	switch c := c.(type) {
	case *quicConn:
		return verifiedLeaf(c.conn.ConnectionState().TLS)
	case *tlsConn:
		return c.peer
	}
	return nil
}

// SocketReads returns a count that rises whenever bytes are read from the lane's own TCP connection, even
// if they complete no TLS record. It is zero while the lane has no such connection.
func (l *Lane) SocketReads() uint64 {
	s, overTLS := l.stream.(*tlsStream)
	if !overTLS {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.raw == nil {
		return 0
	}
	return s.raw.reads.Load()
}

func verifiedLeaf(s tls.ConnectionState) *x509.Certificate {
	if len(s.VerifiedChains) == 0 {
		return nil
	}
	return s.VerifiedChains[0][0]
}
