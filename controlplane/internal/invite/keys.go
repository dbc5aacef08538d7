// SPDX-License-Identifier: Apache-2.0

package invite

import (
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/code"
)

// Sponsor is the member that redeems invitations.
type Sponsor struct {
	Name string
	Key  identity.MemberKey
}

// enroll stores the member that a request describes, and sets [Welcome.Keys]. w has the member's name.
func (s *Service) enroll(tx *store.Tx, r Request, w *Welcome) (err error) {
	if tx.Expelled(r.ID) {
		return code.New(code.AlreadyExists, "a removed node had this node's id: start it again")
	}
	m := store.Member{ID: r.ID, Address: r.Address, PriorStart: tx.Nodes[w.Name].Incarnation.StartID}
	if s.Sponsor != nil {
		if _, err := trust.ParseKey(r.Key); err != nil {
			return code.New(code.BadRequest, "the node's public key is missing or invalid: %w", err)
		}
		own := tx.Member(s.Sponsor.Name)
		sponsor := trust.Peer{ID: own.ID, Key: s.Sponsor.Key.Public()}
		m.Key = r.Key
		if m.Introduction, err = trust.Introduce(trust.Peer{ID: r.ID, Key: r.Key}, sponsor, s.Sponsor.Key.Signer(), own.Introduction); err != nil {
			return err
		}
		w.Keys = map[string]string{r.ID: r.Key}
		for _, other := range tx.Members() {
			if other.Name != w.Name {
				w.Keys[other.ID] = other.Key
			}
		}
	}
	tx.PutMember(w.Name, m)
	return nil
}
