// SPDX-License-Identifier: Apache-2.0

package store

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"time"

	"margay.dev/controlplane/catalog"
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

// memberPrefix precedes the id of a removed or replaced member in the list of revocations. Brokers hold
// that list too, and so restore it to a catalog that was recovered from before the removal.
const memberPrefix = "member/"

// Expelled reports whether the member with an id was removed or replaced.
func (st *State) Expelled(id string) bool { return st.Revoked(memberPrefix + id) }

// expel permanently refuses the id of the member with a name, if there is one.
func (tx *Tx) expel(name string) {
	if id := tx.Member(name).ID; id != "" {
		tx.Revoke(memberPrefix + id)
	}
}

// SingleKeyName names the API key in a single node's data directory. A cluster's first node keeps it.
const SingleKeyName = "local"

// MemberKeyName names the API key that is created for the data directory of the member with an id.
func MemberKeyName(id string) string { return SingleKeyName + "-" + id[:min(len(id), 8)] }

// AddNodeKey adds or replaces the API key of a node's data directory.
func (tx *Tx) AddNodeKey(k catalog.APIKey, node string) error {
	k.Node = node
	return tx.AddKey(k, true)
}

// InRoll reports whether [RollOf] reads the row with a kind and a key.
func InRoll(kind, key string) bool {
	return kind == kindMember || (kind == kindRevocation && strings.HasPrefix(key, "/"+memberPrefix))
}

// RollOf returns the members in a catalog's rows. A backend needs them before a [Store] can open. It
// skips a row that it cannot decode, because the store refuses that catalog.
func RollOf(rows []Row) trust.Roll {
	roll := trust.Roll{Members: map[string]trust.Member{}, Removed: map[string]bool{}}
	for _, row := range rows {
		var m Record[Member]
		switch {
		case !InRoll(row.Kind, row.Key):
		case row.Kind == kindRevocation:
			roll.Removed[strings.TrimPrefix(row.Key, "/"+memberPrefix)] = true
		case json.Unmarshal(row.Value, &m) == nil:
			roll.Members[m.Spec.ID] = trust.Member{Key: m.Spec.Key, Introduction: m.Spec.Introduction}
		}
	}
	return roll
}
