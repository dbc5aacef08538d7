// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
)

// peerOf describes the other side of a connection. The id is empty unless that has a member's
// certificate from the cluster's CA.
func peerOf(s *tls.ConnectionState) trust.Peer {
	if s == nil || len(s.VerifiedChains) == 0 {
		return trust.Peer{}
	}
	leaf := s.VerifiedChains[0][0]
	return trust.Peer{ID: identity.MemberID(leaf), Key: identity.PublicKey(leaf)}
}

// serverOf describes the server of a connection from [instance.dialMember].
func serverOf(conn net.Conn) trust.Peer {
	return peerOf(new(conn.(*tls.Conn).ConnectionState()))
}

// explainHandshake names the usual cause of a certificate from an unknown CA at a member's address.
func explainHandshake(err error) error {
	if _, foreign := errors.AsType[x509.UnknownAuthorityError](err); foreign {
		return fmt.Errorf("the server belongs to another cluster, unless one of the two nodes has yet to learn of a new CA; "+
			"if that node has started without its volume, mount it: %w", err)
	}
	return err
}

// welcomed returns the members that the node learned of at its admission.
func (m *Member) welcomed() trust.Roll {
	roll := trust.Roll{Members: map[string]trust.Member{}}
	for id, key := range m.state.Keys {
		roll.Members[id] = trust.Member{Key: key}
	}
	return roll
}

// checkOwnKey loads the node's key, and refuses one that the other members would refuse.
func (in *instance) checkOwnKey() (err error) {
	if in.key, err = identity.ReadMemberKey(in.cfg.Certs, in.cfg.Name); err != nil {
		return err
	}
	if listed := in.replica.Roll().Members[in.cfg.Joined.Member.ID()].Key; listed != "" && listed != in.key.Public() {
		return fmt.Errorf("the node's key in %s is %w: the catalog lists another", in.cfg.Certs, catalog.ErrDamaged)
	}
	return nil
}

// verifyInstance is passed to [MemberConfig.Verifier].
func (in *instance) verifyInstance(s tls.ConnectionState) error {
	if err := in.replica.Roll().Admit(peerOf(&s), nil); err != nil {
		return fmt.Errorf("refused the control plane instance: %w", err)
	}
	return nil
}

// recordKey stores the key of a member that was not admitted with one: a cluster's first node, or one
// that was stored before format version 4.
func (in *instance) recordKey(ctx context.Context) error {
	due := func(st *store.State) bool {
		m := st.Member(in.cfg.Name)
		return m.ID == in.cfg.Joined.Member.ID() && m.Key == ""
	}
	var isDue bool
	if in.store.Cached(func(st *store.State) { isDue = due(st) }); !isDue {
		return nil
	}
	return in.store.Transact(ctx, func(tx *store.Tx) error {
		if m := tx.Member(in.cfg.Name); due(tx.State) {
			m.Key = in.key.Public()
			tx.PutMember(in.cfg.Name, m)
		}
		return nil
	})
}

// keepKeyRecorded calls [instance.recordKey] after each change, until ctx ends.
func (in *instance) keepKeyRecorded(ctx context.Context) {
	for ctx.Err() == nil {
		changed := in.store.Changed()
		var retry <-chan time.Time
		if in.recordKey(ctx) != nil { // the instance logs the outage
			retry = time.After(openRetry)
		}
		select {
		case <-changed:
		case <-retry:
		case <-ctx.Done():
		}
	}
}
