// SPDX-License-Identifier: Apache-2.0

package control

import (
	"crypto/ed25519"

	"margay.dev/wire/batch"
)

// ShardRef names one shard of one log.
type ShardRef struct {
	Log   batch.LogID
	Shard uint32
}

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
func (a Assignment) Ref() ShardRef { return ShardRef{Log: a.Log, Shard: a.Shard} }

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

// Key is the public half of a key that signs tokens.
type Key struct {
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
	Logs        []Log
	Assignments []Assignment
	Nodes       []Node
	SigningKeys []Key
	// Access is shared and must not be modified. In a [Change] that is not full, nil means unchanged.
	Access *Access `json:",omitempty"`
	// Transactions is set, permanently, once the cluster has been asked for a Kafka transaction.
	Transactions bool `json:",omitempty"`
	// Format is the version that may be written. It is below [FormatMinimum] only in a saved catalog.
	Format Format `json:",omitempty"`
	// NextFormat is the version that the cluster is moving to, or zero. It becomes Format once every
	// broker has recorded it in its data directory.
	NextFormat Format `json:",omitempty"`
	// RestoredVersion differs after each `margay restore`, and is zero before the first. With Cluster, it
	// identifies the owner of the store of tiered logs.
	RestoredVersion uint64 `json:",omitempty"`
	// ReadOnly is the zero value unless the shards must refuse changes.
	ReadOnly ReadOnly `json:",omitzero"`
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
