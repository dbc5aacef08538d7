// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Kinds of row. They and the JSON field names in this file are part of the stored format.
const (
	KindMeta       = "meta"
	KindCommit     = "commit"
	KindLog        = "log"
	KindShard      = "shard"
	KindNode       = "node"
	KindAPIKey     = "api_key"
	KindSigningKey = "signing_key"
	kindEvent      = "event"
	kindFeature    = "feature"
)

// Meta holds the catalog-wide settings.
type Meta struct {
	Cluster string `json:"cluster"`
	// RecoveredVersion is the version of the latest broker snapshot that was merged after a restore.
	RecoveredVersion uint64 `json:"recovered_version,omitempty"`
	// Unconfirmed is the time of that merge, until an operator confirms the catalog.
	Unconfirmed time.Time `json:"unconfirmed,omitzero"`
	// RestoredVersion is above the version of every catalog before the latest `margay restore`.
	RestoredVersion uint64 `json:"restored_version,omitempty"`
	// RestoredDisks is the prefix of the ids of the data directories that the same restore wrote.
	RestoredDisks string `json:"restored_disks,omitempty"`
	// Granted and Mark describe a single node's latest grant of a generation, to detect a restore.
	Granted time.Time `json:"granted,omitzero"`
	Mark    string    `json:"mark,omitempty"`
	// PlanEpoch rises with every commit that starts moves or changes the brokers. A plan is stored
	// only in the epoch that it was made in.
	PlanEpoch uint64 `json:"plan_epoch,omitempty"`
	// Rebalance is set while a rebalance is due or running. It is shared and must not be modified.
	Rebalance *Rebalance `json:"rebalance,omitempty"`
}

// Rebalance is an order to spread copies and leaders evenly.
type Rebalance struct {
	Requested bool               `json:"requested,omitempty"` // by an operator
	Exempt    []control.ShardRef `json:"exempt,omitempty"`    // shards that an operator has moved since
}

// commitRow describes a commit. It lists deletions, which leave no other row for a reader to find.
type commitRow struct {
	Head
	RemovedLogs    []batch.LogID `json:"removed_logs,omitempty"`
	RemovedAPIKeys []string      `json:"removed_api_keys,omitempty"`
	Removed        [][2]string   `json:"removed,omitempty"`      // kinds and keys of other rows
	AuditTrimmed   [2]uint64     `json:"audit_trimmed,omitzero"` // the last deleted ids of changes and of refusals
	// BrokerAuditTrimmed is the last deleted id of the brokers' entries.
	BrokerAuditTrimmed uint64 `json:"broker_audit_trimmed,omitempty"`
	// Spared lists the RemovedLogs that a merge has dropped without deleting them.
	Spared []batch.LogID `json:"spared_logs,omitempty"`
	// Carried has the deletions of the commit whose row this one displaces.
	Carried []deletion `json:"carried_deletions,omitempty"`
}

// Log is a log in the catalog.
type Log struct {
	control.Log
	// Holders are the brokers that have yet to remove the data of a deleted log.
	Holders []string
}

type logRow struct {
	ID      batch.LogID `json:"id"`
	Version uint64      `json:"version"`
	Holders []string    `json:"holders,omitempty"`

	Tenant          string `json:"tenant"`
	Namespace       string `json:"namespace"`
	Name            string `json:"name"`
	Preset          string `json:"preset"`
	Shards          int    `json:"shards"`
	Replicas        int    `json:"replicas"`
	Ack             string `json:"ack"`
	MinAck          string `json:"min_ack"`
	Fsync           string `json:"fsync"`
	FsyncIntervalUS int64  `json:"fsync_interval_us,omitempty"`
	Storage         string `json:"storage"`
	Keep            string `json:"keep,omitempty"` // absent in old rows, meaning all
	MaxKeys         int64  `json:"max_keys,omitempty"`
	TTLUS           int64  `json:"ttl_us,omitempty"`
	TombstonesUS    int64  `json:"tombstone_retention_us,omitempty"`
	MaxAgeUS        int64  `json:"max_age_us,omitempty"`
	MaxBytes        int64  `json:"max_bytes,omitempty"`
	OnFull          string `json:"on_full,omitempty"` // absent in old rows, meaning refuse
	DedupWindowUS   int64  `json:"dedup_window_us,omitempty"`
	SegmentBytes    int64  `json:"segment_bytes,omitempty"`
	SegmentAgeUS    int64  `json:"segment_age_us,omitempty"`
	Partitioner     string `json:"partitioner,omitempty"`
	KafkaName       string `json:"kafka_name,omitempty"`
	CreatedUS       int64  `json:"created_us"`
	Deleted         bool   `json:"deleted,omitempty"`

	CompactionLagUS  int64  `json:"compaction_lag_us,omitempty"`
	AppendTimestamps bool   `json:"append_timestamps,omitempty"`
	KafkaConfigs     string `json:"kafka_configs,omitempty"`
	OneCopy          bool   `json:"one_copy,omitempty"`
	FirstShards      int    `json:"first_shards,omitempty"`
	NextShards       int    `json:"next_shards,omitempty"`
	MaxDedupIDs      int64  `json:"max_dedup_ids,omitempty"`
	Unmatched        string `json:"unmatched,omitempty"`
	ImportSource     string `json:"import_source,omitempty"`
	SkipTo           uint64 `json:"skip_to,omitempty"`

	Tiered        bool  `json:"tiered,omitempty"`
	LocalMaxAgeUS int64 `json:"local_max_age_us,omitempty"`
	LocalMaxBytes int64 `json:"local_max_bytes,omitempty"`
}

func newLogRow(l *Log) logRow {
	return logRow{
		ID: l.ID, Version: l.Version, Holders: l.Holders,
		Tenant: l.Tenant, Namespace: l.Namespace, Name: l.Name, Preset: l.Preset,
		Shards: l.Shards, FirstShards: l.FirstShards, NextShards: l.NextShards,
		Replicas: l.Replicas, Ack: l.Ack, MinAck: l.MinAck,
		Fsync: l.Fsync, FsyncIntervalUS: l.FsyncInterval.Microseconds(), Storage: l.Storage,
		Keep: l.Keep, MaxKeys: l.MaxKeys, TTLUS: l.TTL.Microseconds(), TombstonesUS: l.TombstoneRetention.Microseconds(),
		MaxAgeUS: l.MaxAge.Microseconds(), MaxBytes: l.MaxBytes, OnFull: l.OnFull, DedupWindowUS: l.DedupWindow.Microseconds(),
		SegmentBytes: l.SegmentBytes, SegmentAgeUS: l.SegmentAge.Microseconds(),
		Partitioner: l.Partitioner, KafkaName: l.KafkaName, MaxDedupIDs: l.MaxDedupIDs,
		CompactionLagUS: l.CompactionLag.Microseconds(), AppendTimestamps: l.AppendTimestamps, KafkaConfigs: l.KafkaConfigs,
		Tiered: l.Tiered, LocalMaxAgeUS: l.LocalMaxAge.Microseconds(), LocalMaxBytes: l.LocalMaxBytes,
		CreatedUS: l.CreatedAt.UnixMicro(), Deleted: l.Deleted, OneCopy: l.OneCopy,
		Unmatched: l.Unmatched, ImportSource: l.ImportSource, SkipTo: l.SkipTo,
	}
}

// DecodeLog decodes the JSON of a log's row.
func DecodeLog(b []byte) (Log, error) {
	var r logRow
	err := json.Unmarshal(b, &r)
	return r.log(), err
}

func (r *logRow) log() Log {
	us := func(n int64) time.Duration { return time.Duration(n) * time.Microsecond }
	return Log{
		Holders: r.Holders,
		ID:      r.ID, Tenant: r.Tenant, Namespace: r.Namespace, Name: r.Name, Preset: r.Preset,
		Shards: r.Shards, FirstShards: r.FirstShards, NextShards: r.NextShards,
		Replicas: r.Replicas, Ack: r.Ack, MinAck: r.MinAck,
		Fsync: r.Fsync, FsyncInterval: us(r.FsyncIntervalUS), Storage: r.Storage,
		Keep: cmp.Or(r.Keep, control.KeepAll), MaxKeys: r.MaxKeys, TTL: us(r.TTLUS), TombstoneRetention: us(r.TombstonesUS),
		MaxAge: us(r.MaxAgeUS), MaxBytes: r.MaxBytes, OnFull: cmp.Or(r.OnFull, control.OnFullRefuse),
		DedupWindow:  us(cmp.Or(r.DedupWindowUS, control.DefaultDedupWindow.Microseconds())),
		SegmentBytes: r.SegmentBytes, SegmentAge: us(r.SegmentAgeUS),
		Partitioner: r.Partitioner, KafkaName: r.KafkaName, MaxDedupIDs: r.MaxDedupIDs,
		CompactionLag: us(r.CompactionLagUS), AppendTimestamps: r.AppendTimestamps, KafkaConfigs: r.KafkaConfigs,
		Tiered: r.Tiered, LocalMaxAge: us(r.LocalMaxAgeUS), LocalMaxBytes: r.LocalMaxBytes,
		CreatedAt: time.UnixMicro(r.CreatedUS).UTC(), Version: r.Version, Deleted: r.Deleted, OneCopy: r.OneCopy,
		Unmatched: r.Unmatched, ImportSource: r.ImportSource, SkipTo: r.SkipTo,
	}
}

// Shard is a shard in the catalog.
type Shard struct {
	brokerapi.Assignment
	Version uint64 // version of the commit that changed it last
	// LedSince is a version that has the current leader and generation, the first one if known.
	LedSince uint64
	lostBy   string
}

// Members returns the brokers that the shard is placed on. The caller must not modify the result.
func (s Shard) Members() []string {
	switch {
	case s.Replication != nil:
		return s.Replication.Members
	case s.Leader != "":
		return []string{s.Leader}
	}
	return s.Lost()
}

// Holders returns the brokers that may have files of the shard.
func (s Shard) Holders() []string {
	nodes := slices.Clone(s.Members())
	if r := s.Replication; r != nil {
		if nodes = append(nodes, r.Retired...); r.Learner != "" {
			nodes = append(nodes, r.Learner)
		}
	}
	return nodes
}

// Lost returns the members that lost their copy. The caller must not modify the result.
func (s Shard) Lost() []string {
	switch {
	case s.Replication != nil:
		return s.Replication.Lost
	case s.lostBy != "":
		return []string{s.lostBy}
	}
	return nil
}

type shardRow struct {
	Log         batch.LogID            `json:"log"`
	Shard       uint32                 `json:"shard"`
	Version     uint64                 `json:"version"`
	Leader      string                 `json:"leader"`
	Generation  uint64                 `json:"generation"`
	Replication *brokerapi.Replication `json:"replication,omitempty"`
	Single      brokerapi.SingleCopy   `json:"single,omitzero"`
	LostBy      string                 `json:"lost_by,omitempty"` // the broker that lost the only copy
}

func (r *shardRow) shard() Shard {
	return Shard{
		Version: r.Version, LedSince: r.Version, lostBy: r.LostBy,
		Log: r.Log, Shard: r.Shard, Leader: r.Leader, Generation: r.Generation, Replication: r.Replication, Single: r.Single,
	}
}

// Node is a broker in the catalog.
type Node struct {
	brokerapi.Node
	Registered time.Time
	Former     []string // start ids of the processes that this one replaced, latest first
	Draining   bool
	Removed    bool // the row remains only to keep the data directory from rejoining
	// Formats is the range of the registered process. It is zero if a merge or a restore has added the row.
	Formats control.FormatRange
}

type nodeRow struct {
	ID           string                `json:"id"`
	Address      string                `json:"address"`
	KafkaAddress string                `json:"kafka_address,omitempty"`
	PeerAddress  string                `json:"peer_address,omitempty"`
	Rack         string                `json:"rack,omitempty"`
	Incarnation  brokerapi.Incarnation `json:"incarnation,omitzero"`
	Registered   time.Time             `json:"registered,omitzero"`
	Former       []string              `json:"former,omitempty"`
	Draining     bool                  `json:"draining,omitempty"`
	Removed      bool                  `json:"removed,omitempty"`
	Formats      control.FormatRange   `json:"formats,omitzero"`
}

func newNodeRow(n Node) nodeRow {
	return nodeRow{
		ID: n.ID, Address: n.Address, KafkaAddress: n.KafkaAddress, PeerAddress: n.PeerAddress, Rack: n.Rack,
		Incarnation: n.Incarnation, Registered: n.Registered, Former: n.Former, Draining: n.Draining, Removed: n.Removed,
		Formats: n.Formats,
	}
}

func (r *nodeRow) node() Node {
	return Node{
		Registered: r.Registered, Former: r.Former, Draining: r.Draining, Removed: r.Removed, Formats: r.Formats,
		ID: r.ID, Address: r.Address, KafkaAddress: r.KafkaAddress,
		PeerAddress: r.PeerAddress, Rack: r.Rack, Incarnation: r.Incarnation,
	}
}

// kindStandby has a row for each standby that has reported.
const kindStandby = "standby"

// Standby is the latest stored report of a standby.
type Standby struct {
	control.StandbyReport
	ReportedAt time.Time `json:"reported_at"`
	// MaxFormat is the highest format version that the standby supports. It is zero for release 0.14.
	MaxFormat control.Format `json:"max_format,omitempty"`
}
