// SPDX-License-Identifier: Apache-2.0

package rotation

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"

	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/trust"
)

// A member that was away for a whole rotation shares no CA with the others. It fetches the latest step on
// a connection that verifies no certificate. TLS still proves that each side has the private key of the
// one that it presents, and each side compares that key with the catalog's.

const (
	// Path is where a member's instance serves its latest step.
	Path = "/internal/authority/v1"
	// ServerName selects the handshake that requests a client certificate without verifying it. Such a
	// connection has no verified chains, so every other route treats it as having no certificate.
	ServerName = "authority.margay.invalid"

	maxReply = 1 << 20
)

type reply struct {
	Authority    trust.Authority    `json:"authority"`
	Introduction trust.Introduction `json:"introduction,omitempty"` // the server's
}

// presented describes the other side by a certificate that may be from any issuer.
func presented(s *tls.ConnectionState) trust.Peer {
	if s == nil || len(s.PeerCertificates) == 0 {
		return trust.Peer{}
	}
	leaf := s.PeerCertificates[0]
	return trust.Peer{ID: identity.MemberID(leaf), Key: identity.PublicKey(leaf)}
}

// Serve responds to [Fetch]. self is the id of the responding member.
func Serve(w http.ResponseWriter, r *http.Request, a trust.Authority, roll trust.Roll, self string) {
	if !a.MayRead(presented(r.TLS), roll) {
		http.Error(w, "the caller was not a member at the latest rotation of the CA", http.StatusForbidden)
		return
	}
	_ = json.NewEncoder(w).Encode(reply{a, roll.Members[self].Introduction}) // the caller asks again
}

// Fetch asks the server at the other end of raw for its latest step, and closes raw. own must present
// the caller's certificate. The server must be a member according to roll.
func Fetch(ctx context.Context, raw net.Conn, own *tls.Config, roll trust.Roll) (trust.Authority, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = raw.Close() }) // the outcome is known by then
	own = own.Clone()
	own.ServerName = ServerName
	own.InsecureSkipVerify = true // the request has no secret, and the server's key is checked below
	conn := tls.Client(raw, own)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+ServerName+Path, nil)
	if err != nil {
		return trust.Authority{}, err
	}
	if err := req.Write(conn); err != nil {
		return trust.Authority{}, err
	}
	res, err := http.ReadResponse(bufio.NewReader(conn), req)
	if err != nil {
		return trust.Authority{}, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return trust.Authority{}, errors.New(res.Status)
	}
	var got reply
	if err := json.NewDecoder(io.LimitReader(res.Body, maxReply)).Decode(&got); err != nil {
		return trust.Authority{}, err
	}
	if !roll.Proves(presented(new(conn.ConnectionState())), got.Introduction) {
		return trust.Authority{}, trust.ErrUnknown
	}
	return got.Authority, nil
}
