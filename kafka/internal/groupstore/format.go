// SPDX-License-Identifier: Apache-2.0

// Package groupstore reads and writes Kafka consumer groups in their system cache. All keys of a
// group are in one shard, and hold JSON:
//
//	f/TENANT/NAMESPACE/GROUP                  the fence key: a [Summary]
//	m/TENANT/NAMESPACE/GROUP                  the [Membership], with all the state of a share group
//	o/TENANT/NAMESPACE/GROUP/LOG/PARTITION    an [Offset]
//	p/TENANT/NAMESPACE/GROUP/PRODUCER         a [Slot]
//
// Every write rewrites the fence key in the same batch, on the condition that the key is unchanged.
// The key's version therefore identifies the state of the whole group.
//
// The cache also holds the transactional ids, which are placed like groups:
//
//	t/TENANT/NAMESPACE/ID                     its own fence key: a txn.Record
//	a/TENANT/NAMESPACE/ID                     exists while its transaction is unfinished
package groupstore

import (
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"margay.dev/kafka/internal/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// The first parts of keys.
const (
	fencePrefix      = "f/"
	membershipPrefix = "m/"
	offsetPrefix     = "o/"
)

// Name identifies a group. Group must satisfy [group.ValidName].
type Name struct{ Tenant, Namespace, Group string }

func (n Name) path() string { return n.Tenant + "/" + n.Namespace + "/" + url.PathEscape(n.Group) }

// Shard returns the shard that holds the group. Its leader is the group's coordinator.
func (n Name) Shard() uint32 { return uint32(xxhash.Sum64String(n.path()) % control.KafkaGroupsShards) }

func parseName(path string) (n Name, err error) {
	n.Tenant, path, _ = strings.Cut(path, "/")
	n.Namespace, path, _ = strings.Cut(path, "/")
	n.Group, err = url.PathUnescape(path)
	return n, err
}

// Summary is the value of a group's fence key.
type Summary struct {
	State string `json:"state"` // as Kafka names it
	// Consumer is set if the group uses the consumer protocol rather than the classic one. It is only
	// for listings: a stored summary may lack it, and the membership decides.
	Consumer     bool   `json:"consumer,omitempty"`
	ProtocolType string `json:"protocol_type,omitempty"`
	Members      int    `json:"members,omitempty"`
	Offsets      int    `json:"offsets,omitempty"`
	Bytes        int    `json:"bytes,omitempty"` // an estimate, for the tenant's limit
	// Idle is how long coordinators have seen the group without members and commits.
	Idle time.Duration `json:"idle,omitempty"`
	// Transactional is set once the group has had a [Slot]. Transactions counts the open ones.
	Transactional bool `json:"transactional,omitempty"`
	Transactions  int  `json:"transactions,omitempty"`
	// Share is set for a share group.
	Share bool `json:"share,omitempty"`
}

type (
	// Membership is the value of a group's membership key.
	Membership = group.Membership
	// Member is one client in a [Membership].
	Member = group.Member
)

// Partition is a shard of a topic's log. A topic that is created again has another log.
type Partition struct {
	Log   batch.LogID
	Shard uint32
}

func (p Partition) path() string { return fmt.Sprintf("%s/%d", p.Log, p.Shard) }

func parsePartition(path string) (Partition, error) {
	log, shard, _ := strings.Cut(path, "/")
	id, err := batch.ParseLogID(log)
	if err != nil {
		return Partition{}, err
	}
	n, err := strconv.ParseUint(shard, 10, 32)
	return Partition{id, uint32(n)}, err
}

// Offset is a group's committed position in a partition.
type Offset struct {
	Topic    string    `json:"topic"`  // as Kafka clients spell it
	Offset   int64     `json:"offset"` // offset of the next record to consume
	Metadata string    `json:"metadata,omitempty"`
	Time     time.Time `json:"time,omitzero"` // time of the commit; only for display
	// Catalog is a version of the catalog that has the log, or zero. A coordinator with an older
	// catalog cannot tell which log a topic's name means.
	Catalog uint64 `json:"catalog,omitempty"`
	// Generation is that of the shard at the commit, or zero. It shows whether the shard has been
	// rolled back since.
	Generation uint64 `json:"generation,omitempty"`
	// LeaderEpoch is the epoch that the client committed with the offset, or nil.
	LeaderEpoch *int32 `json:"leader_epoch,omitempty"`
	// Retention is the idle time of the group after which the offset expires; zero for the default.
	Retention time.Duration `json:"retention,omitempty"`
	// MovedAt is the offset that the group had in the source of an import when it moved, or nil.
	MovedAt *int64 `json:"moved_at,omitempty"`
}

// Succeed keeps the record of a move from the offset that o replaces, unless o has its own.
func (o *Offset) Succeed(old Offset) {
	if o.MovedAt == nil {
		o.MovedAt = old.MovedAt
	}
}

// Size estimates the bytes that an offset takes.
func (o *Offset) Size() int { return 128 + len(o.Topic) + len(o.Metadata) }
