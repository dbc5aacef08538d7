// SPDX-License-Identifier: Apache-2.0

package store

import "margay.dev/controlplane/internal/trust"

// kindAuthority has one row, from the first rotation of the CA of joined nodes. It needs format version 4.
const (
	kindAuthority = "authority"
	authorityName = "cluster"
)

// Authority returns the latest step of a rotation of the CA, or the zero value.
func (st *State) Authority() trust.Authority { return st.authority.Of("")[authorityName].Spec }

// PutAuthority replaces that step.
func (tx *Tx) PutAuthority(a trust.Authority) {
	tx.authority.Put(tx, "", authorityName, Record[trust.Authority]{Spec: a})
}

// RevokeInvitations ends every invitation that has not expired.
func (tx *Tx) RevokeInvitations() {
	for id, r := range tx.Invitations.Of("") {
		if !r.Spec.Revoked && tx.now.Before(r.Spec.ExpiresAt) {
			r.Spec.Revoked = true
			tx.Invitations.Put(tx, "", id, r)
		}
	}
}
