// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"maps"
	"slices"
	"time"

	"margay.dev/controlplane/internal/trust"
)

// Only a cluster of joined nodes has these kinds.
const (
	kindMember     = "member"
	kindInvitation = "invitation"
)

// Member is a joined node, under its name. It has a copy of the catalog and runs an instance.
type Member struct {
	ID      string `json:"id"`      // random; a wiped node returns with another
	Address string `json:"address"` // host:port of its instance
	// PriorStart is the start id that was registered under the name when the member was admitted.
	PriorStart string `json:"prior_start,omitempty"`
	// Key is the public key, and Introduction the proof of the admission. Both need format version 4. A
	// member that was admitted below it, or founded the cluster, records its own key and has no proof.
	Key          string             `json:"key,omitempty"`
	Introduction trust.Introduction `json:"introduction,omitempty"`
	// AuthorityStep is the latest step of a rotation of the CA that the member has applied.
	AuthorityStep int64 `json:"authority_step,omitempty"`
}

// Invitation admits members. It is stored under its id.
type Invitation struct {
	Hash      []byte      `json:"hash"` // SHA-256 of the secret
	Count     int         `json:"count"`
	ExpiresAt time.Time   `json:"expires_at"`
	Revoked   bool        `json:"revoked,omitempty"`
	Admitted  []Admission `json:"admitted,omitempty"`
	Creator   string      `json:"creator,omitempty"` // the subject of the caller's token
}

// revokeInvitationsOf ends the invitations of a subject. If its key was stolen, they would let the
// thief return.
func (tx *Tx) revokeInvitationsOf(subject string) {
	for id, r := range tx.Invitations.Of("") {
		if r.Spec.Creator == subject && !r.Spec.Revoked {
			r.Spec.Revoked = true
			tx.Invitations.Put(tx, "", id, r)
		}
	}
}

// Admission is one use of an invitation.
type Admission struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Address string `json:"address"`
}

// NamedMember is a member with its name.
type NamedMember struct {
	Name string
	Member
}

// Joined reports whether the catalog is that of a cluster of joined nodes.
func (st *State) Joined() bool { return len(st.members.Of("")) > 0 }

// Member returns the member with a name, or the zero value.
func (st *State) Member(name string) Member { return st.members.Of("")[name].Spec }

// Members returns the members in order of name.
func (st *State) Members() (all []NamedMember) {
	for _, name := range slices.Sorted(maps.Keys(st.members.Of(""))) {
		all = append(all, NamedMember{name, st.Member(name)})
	}
	return all
}

// HasRun reports whether a member's broker has registered since the member was admitted.
func (st *State) HasRun(name string) bool {
	return st.Nodes[name].Incarnation.StartID != st.Member(name).PriorStart
}

// PutMember adds or replaces a member. An id that it replaces can never return.
func (tx *Tx) PutMember(name string, m Member) {
	if tx.Member(name).ID != m.ID {
		tx.expel(name)
	}
	tx.members.Put(tx, "", name, Record[Member]{Spec: m})
}

// RemoveMember removes a member if it exists. Its id can never return.
func (tx *Tx) RemoveMember(name string) {
	tx.expel(name)
	tx.members.Remove(tx, "", name)
}

// Freeze returns every row of the catalog and its head, for another backend to take over. Later
// commits fail with catalog.ErrClosed, so none is acknowledged that the rows lack.
func (s *Store) Freeze(ctx context.Context) ([]Row, Head, error) {
	s.frozen.Store(true)
	rows, err := s.loadAll(ctx) // waits for a commit in progress
	return rows, s.Head(), err
}
