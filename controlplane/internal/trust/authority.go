// SPDX-License-Identifier: Apache-2.0

package trust

import "margay.dev/wire/control"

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
