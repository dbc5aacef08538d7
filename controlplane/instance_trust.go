// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"crypto/tls"
	"net"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/trust"
)

// peerOf describes the other side of a connection. The id is empty unless that has a member's
// certificate from the cluster's CA.
func peerOf(s *tls.ConnectionState) trust.Peer {
	if s == nil || len(s.VerifiedChains) == 0 {
		return trust.Peer{}
	}
	return trust.Peer{ID: identity.MemberID(s.VerifiedChains[0][0])}
}

// serverOf describes the server of a connection from [instance.dialMember].
func serverOf(conn net.Conn) trust.Peer {
	return peerOf(new(conn.(*tls.Conn).ConnectionState()))
}
