// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"crypto/ed25519"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// Assignment records a shard's leader and the highest generation (leader epoch) issued for it.
// Generation 0 means that the shard has never had a leader.
type Assignment struct {
	Log        batch.LogID
	Shard      uint32
	Leader     string // empty if the only copy is lost, or a restored or forced set has yet to elect
	Generation uint64
	// Replication is nil for a shard with one copy. It is shared and must not be modified.
	Replication *Replication `json:",omitempty"`
	// Single is set in place of Replication if the broker of a shard with one copy elects itself.
	Single SingleCopy `json:",omitzero"`
}

// Ref returns the shard that the assignment is for.
func (a Assignment) Ref() control.ShardRef { return control.ShardRef{Log: a.Log, Shard: a.Shard} }

// SetVersion identifies the replica set of a replicated shard.
func (a Assignment) SetVersion() SetVersion {
	return SetVersion{Shard: a.Ref(), Generation: a.Generation, Version: a.Replication.Version}
}

// Node is one broker and the address at which clients reach it.
type Node struct {
	ID      string
	Address string
	// KafkaAddress is where Kafka clients connect. It is empty if the broker serves none.
	KafkaAddress string `json:",omitempty"`
	// The remaining fields are set for the brokers of a cluster only.
	PeerAddress string      `json:",omitempty"` // where other brokers connect
	Rack        string      `json:",omitempty"` // failure domain
	Incarnation Incarnation `json:",omitzero"`  // the process that registered last
	// Key is the public key of a joined node, once the catalog has it: PKIX in standard base64.
	Key string `json:",omitempty"`
}

// TokenKey is the public half of a key that signs tokens.
type TokenKey struct {
	ID     string
	Public ed25519.PublicKey
}

// Snapshot is the catalog at one version. It lets a broker resolve names, lead shards and verify
// tokens without further requests. The receiver owns it. Logs are sorted by id, and assignments by
// log and shard.
type Snapshot struct {
	Version     uint64
	Cluster     string
	Issuer      string // issuer of tokens
	Logs        []control.Log
	Assignments []Assignment
	Nodes       []Node
	SigningKeys []TokenKey
	// Access is shared and must not be modified. In a [Change] that is not full, nil means unchanged.
	Access *Access `json:",omitempty"`
	// Transactions is set, permanently, once the cluster has been asked for a Kafka transaction.
	Transactions bool `json:",omitempty"`
	// Format is the version that may be written. It is below [control.FormatMinimum] only in a saved catalog.
	Format control.Format `json:",omitempty"`
	// NextFormat is the version that the cluster is moving to, or zero. It becomes Format once every
	// broker has recorded it in its data directory.
	NextFormat control.Format `json:",omitempty"`
	// RestoredVersion differs after each `margay restore`, and is zero before the first. With Cluster, it
	// identifies the owner of the store of tiered logs.
	RestoredVersion uint64 `json:",omitempty"`
	// ReadOnly is the zero value unless the shards must refuse changes.
	ReadOnly control.ReadOnly `json:",omitzero"`
}

// Change is the difference between two versions of the catalog. The receiver owns it.
type Change struct {
	// Snapshot holds the logs and assignments that changed. A deleted log has Deleted set and no
	// assignments. Nodes and SigningKeys are always complete.
	Snapshot
	// Full reports that Snapshot is the whole catalog and replaces the receiver's state.
	Full bool
	// Forgotten lists deleted logs that have been dropped from the catalog.
	Forgotten []batch.LogID
}

// Lineage places a run in the history of its data directory. A start count cannot do that, because
// a restored directory reaches any count by being started often enough.
//
// The runs of a directory form branches. A branch ends with the first run that the control plane
// registers, and the next start draws a new one. A directory that is restored from before a
// registered run never draws that run's branch again.
//
// The lineage is part of [Incarnation.StartID].
type Lineage struct {
	Since  uint64 `json:"since"`  // start count of the branch's first run
	Branch string `json:"branch"` // random
	Base   string `json:"base"`   // the branch before it; empty if unknown
}

// StartID returns the id of a run in l. random, like the branches, must not contain a dot.
func (l Lineage) StartID(random string) string {
	return fmt.Sprintf("%s.%d.%s.%s", random, l.Since, l.Branch, l.Base)
}

// Lineage returns the lineage in i's StartID, and reports whether there is one.
func (i Incarnation) Lineage() (Lineage, bool) {
	parts := strings.Split(i.StartID, ".")
	if len(parts) != 4 {
		return Lineage{}, false
	}
	since, err := strconv.ParseUint(parts[1], 10, 64)
	return Lineage{Since: since, Branch: parts[2], Base: parts[3]}, err == nil
}

// forksFrom reports whether the lineages prove that earlier, which has a lower start count, is not
// in the history of i.
func (i Incarnation) forksFrom(earlier Incarnation) bool {
	own, known := i.Lineage()
	other, otherKnown := earlier.Lineage()
	switch {
	case !known || !otherKnown:
		return false
	case earlier.Starts >= own.Since:
		return other.Branch != own.Branch
	case earlier.Starts+1 == own.Since && own.Base != "":
		return other.Branch != own.Base
	}
	return false // the control plane has judged a later run of this directory
}

// Access is what brokers need to enforce revocations and quotas offline. Tokens carry their grants,
// so its size does not depend on the number of API keys. It is immutable. A nil Access is empty.
type Access struct {
	// Revoked lists, in sorted order, the token subjects and sources that were recently revoked.
	Revoked []string `json:",omitempty"`
	// Quotas are keyed by a tenant's name or a log's full name.
	Quotas map[string]control.Quota `json:",omitempty"`
	// Scrapers maps the hexadecimal SHA-256 of each metrics-only API key to its expiry, or to zero.
	Scrapers map[string]time.Time `json:",omitempty"`
}

// Revokes reports whether the token with these claims has been revoked. It does not allocate.
func (a *Access) Revokes(c *token.Claims) bool {
	listed := func(id string) bool {
		_, found := slices.BinarySearch(a.Revoked, id)
		return found
	}
	return a != nil && (listed(c.Subject) || slices.ContainsFunc(c.Sources, listed))
}

// IsScraper reports whether apiKey is a metrics-only key that has not expired.
func (a *Access) IsScraper(apiKey string, now time.Time) bool {
	if a == nil {
		return false
	}
	hash := sha256.Sum256([]byte(apiKey))
	expires, ok := a.Scrapers[hex.EncodeToString(hash[:])]
	return ok && (expires.IsZero() || now.Before(expires))
}
