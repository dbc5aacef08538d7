// SPDX-License-Identifier: Apache-2.0

package store

import (
	"encoding/json"
	"strings"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/trust"
)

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
	return kind == kindMember || kind == kindRevocation && strings.HasPrefix(key, "/"+memberPrefix)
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
