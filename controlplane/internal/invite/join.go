// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"

	"margay.dev/controlplane/identity"
	"margay.dev/wire/code"
	"margay.dev/wire/wait"
)

const (
	joinWait    = 30 * time.Second // how long a join retries until a member responds
	joinRetry   = 250 * time.Millisecond
	callTimeout = 15 * time.Second
)

var errFingerprint = errors.New("the server's CA does not have the invitation's fingerprint, so the secret was not sent")

var errOutdated = errors.New("a rotation of the CA revokes all invitations: get a new one with `margay node invite`")

// Join redeems a token. describe returns the request, less the secret, given the IP address by which
// this host reaches the cluster. Join retries for 30 s while no member can decide, unless most
// have another CA.
func Join(ctx context.Context, via Network, t Token, describe func(localIP string) Request) (Welcome, error) {
	for began := time.Now(); ; {
		var failures []error
		foreign := 0 // the addresses that have another CA
		for _, address := range t.addresses {
			w, err := t.redeemAt(ctx, via, address, describe)
			if err == nil || IsRefusal(err) {
				return w, err
			}
			failures = append(failures, fmt.Errorf("%s: %w", address, err))
			if errors.Is(err, errFingerprint) {
				foreign++
			}
		}
		// A minority could be reused addresses. After a rotation, a removed member would never respond.
		outdated := 2*foreign > len(t.addresses)
		waited := time.Since(began) > joinWait
		if outdated || (waited && foreign > 0) {
			failures = append(failures, errOutdated)
		}
		if outdated || waited {
			return Welcome{}, errors.Join(failures...)
		}
		if !wait.Sleep(ctx, joinRetry) {
			return Welcome{}, ctx.Err()
		}
	}
}

// IsRefusal reports whether every member would give the same response.
func IsRefusal(err error) bool {
	return slices.ContainsFunc([]code.Code{code.Unauthenticated, code.PermissionDenied, code.AlreadyExists, code.BadRequest},
		func(c code.Code) bool { return errors.Is(err, c) })
}

// verify accepts only a member of the cluster that created the token. The name that was dialed does
// not matter, because any member may redeem the invitation.
func (t Token) verify(s tls.ConnectionState) error {
	i := slices.IndexFunc(s.PeerCertificates, func(c *x509.Certificate) bool { return sha256.Sum256(c.Raw) == t.fingerprint })
	if i < 0 {
		return errFingerprint
	}
	roots := x509.NewCertPool()
	roots.AddCert(s.PeerCertificates[i])
	// The CA's certificate is public, so anyone can append it to a chain.
	leaf := s.PeerCertificates[0]
	if leaf.CheckSignatureFrom(s.PeerCertificates[i]) != nil || identity.MemberID(leaf) == "" {
		return errFingerprint
	}
	_, err := leaf.Verify(x509.VerifyOptions{Roots: roots})
	return err
}

func (t Token) redeemAt(ctx context.Context, via Network, address string, describe func(string) Request) (w Welcome, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	conn, err := via.dial(ctx, address, t.verify)
	if err != nil {
		return w, err
	}
	r := describe(conn.LocalIP())
	r.Secret = t.secret[:]
	return conn.Join(ctx, r)
}
