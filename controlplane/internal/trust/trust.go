// SPDX-License-Identifier: Apache-2.0

// Package trust decides whether a process is a member of a joined cluster. It does no I/O.
//
// Every member holds the CA's key, and keeps it after its removal. A certificate therefore proves only
// that its holder was once a member. Each member judges the others by its own copy of the catalog,
// which yields a [Roll] of ids and public keys.
//
// A member that was away lacks the members that have joined since, and one of them may lead. Such a
// member proves itself with an [Introduction].
package trust

import (
	"errors"
	"fmt"

	"margay.dev/wire/control"
)

// The reasons for refusing a process.
var (
	ErrRemoved = errors.New("it was removed from the cluster")
	ErrUnknown = errors.New("this node's copy of the catalog does not list it")
	ErrKey     = errors.New("its certificate does not have the key that the catalog lists")
)

// Peer is the other side of a connection, as its certificate describes it.
type Peer struct {
	ID  string `json:"id"`
	Key string `json:"key"` // the public key: PKIX in standard base64
}

// Member is what the catalog holds to recognize a member.
type Member struct {
	Key          string // empty until it is recorded, which needs format version 4
	Introduction Introduction
}

// Roll lists the present and former members by id, as of one version of the catalog. It is shared and
// must not be modified. An empty one admits all.
type Roll struct {
	Members map[string]Member
	Removed map[string]bool
}

// Lists reports whether the roll has an id, as that of a present or a former member.
func (r Roll) Lists(id string) bool {
	_, present := r.Members[id]
	return present || r.Removed[id]
}

// hasAllKeys reports whether every member has a key. Every later member then has an introduction.
func (r Roll) hasAllKeys() bool {
	for _, m := range r.Members {
		if m.Key == "" {
			return false
		}
	}
	return len(r.Members) > 0
}

// Refutes returns an error if the roll proves that p is not a member. No later version can change that.
func (r Roll) Refutes(p Peer) error {
	switch key := r.Members[p.ID].Key; {
	case r.Removed[p.ID]:
		return ErrRemoved
	case key != "" && key != p.Key:
		return ErrKey
	}
	return nil
}

// Admit returns an error unless p may act as a member. The introduction is p's, and may be nil.
//
// Until all keys are recorded, an unknown id needs no introduction, because it may have been admitted
// without one. A holder of the CA's key could pass for a member that has no key anyway.
func (r Roll) Admit(p Peer, in Introduction) error {
	if err := r.Refutes(p); err != nil {
		return err
	}
	if r.hasAllKeys() && !r.Lists(p.ID) && !r.accepts(p, in) {
		return ErrUnknown
	}
	return nil
}

// AdmitRecovery returns an error unless p may replace this node's catalog with one that the member with
// the id by has recovered. by is empty if p's snapshot does not record it.
func (r Roll) AdmitRecovery(p Peer, in Introduction, by string) error {
	switch err := r.Refutes(p); {
	case err != nil:
		return err
	case r.Removed[by]: // p missed the removal, and has taken that node's catalog
		return fmt.Errorf("its catalog was recovered by member %s: %w", by, ErrRemoved)
	case len(r.Members) > 0 && !r.Lists(p.ID) && !r.accepts(p, in): // a stored catalog may have no trace of a removal
		return ErrUnknown
	}
	return nil
}

// Authority is one step of a rotation of the CA. The catalog holds the latest, and each member saves the
// one that it has applied. It is zero until the first rotation, and contains private keys.
type Authority struct {
	// Step orders the records. It is a time in Unix microseconds, so that it also rises in a catalog that
	// was recovered from before the latest step.
	Step  int64  `json:"step"`
	Phase string `json:"phase"` // as in [control.CAStatus]
	// New and Old each hold a CA's certificate and private key in PEM. Old is empty in the stable phase.
	New string `json:"new"`
	Old string `json:"old,omitempty"`
	// Replaced lists the certificates of all earlier CAs in PEM. A node's command line may still have an
	// invitation from one of them.
	Replaced []string `json:"replaced,omitempty"`
	// OldSigningKeys are the ids of the keys to revoke once the members have the new CA.
	OldSigningKeys []string `json:"old_signing_keys,omitempty"`
	// Members maps the ids of the members at this step to their public keys.
	Members map[string]string `json:"members"`
}

// Issuer returns the CA that issues the members' certificates, and the other trusted one, if any.
func (a Authority) Issuer() (issuer, other string) {
	if a.Phase == control.CADistributing || a.Phase == control.CAWaiting {
		return a.Old, a.New
	}
	return a.New, a.Old
}

// MayRead reports whether a member with the given roll may send the record to p.
//
// The roll alone is not enough. A member that was away gets the record before the catalog, so its roll
// may still list the stolen node.
func (a Authority) MayRead(p Peer, r Roll) bool {
	return p.Key != "" && a.Members[p.ID] == p.Key && r.Refutes(p) == nil
}

// Proves reports whether p's key shows that it is a member. Unlike [Roll.Admit], it does not assume that
// p has a certificate from the CA.
func (r Roll) Proves(p Peer, in Introduction) bool {
	if r.Lists(p.ID) {
		return !r.Removed[p.ID] && p.Key != "" && r.Members[p.ID].Key == p.Key
	}
	return r.accepts(p, in)
}
