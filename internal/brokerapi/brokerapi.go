// SPDX-License-Identifier: Apache-2.0

// Package brokerapi defines the requests that brokers send to the control plane. Each is an HTTP
// POST with a JSON body, over mutual TLS. The common name of the client certificate identifies the
// broker. Errors are problem documents, as in the REST API.
//
// It also defines the state that those requests carry: the catalog's [Snapshot], each shard's
// [Assignment], and a broker's [Heartbeat]. The replication core uses these types, so the package
// must do no I/O.
package brokerapi

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// Request paths.
const (
	Prefix        = "/broker/v1/"
	RegisterPath  = Prefix + "register"
	HeartbeatPath = Prefix + "heartbeat"
	ChangesPath   = Prefix + "changes"
	LeadPath      = Prefix + "lead"
	ForgetPath    = Prefix + "forget"
	RecoverPath   = Prefix + "recover"
	MeasurePath   = Prefix + "measure"
	LaggingPath   = Prefix + "lagging" // returns the number of the caller's copies that are not in sync
)

const (
	// HeartbeatInterval is the longest pause between two heartbeats to one instance.
	HeartbeatInterval = 500 * time.Millisecond
	// HeartbeatLife is how long a heartbeat stays fresh.
	HeartbeatLife = 2 * time.Second
	// PollWait is how long the control plane holds a request for changes if there are none.
	PollWait = 5 * time.Second
	// MaxBody bounds a request or response body, in bytes.
	MaxBody = 256 << 20
)

// Head identifies one state of the catalog. A catalog that is restored from a backup repeats
// versions, but not their random tags.
type Head struct {
	Version uint64 `json:"version"`
	Tag     string `json:"tag"`
	Time    int64  `json:"time"` // time of the commit, in Unix microseconds
}

// Request is the body of every request.
type Request[T any] struct {
	Cluster     string      `json:"cluster"`
	Incarnation Incarnation `json:"incarnation"`
	Head        Head        `json:"head"` // head of the broker's copy of the catalog
	Body        T           `json:"body"`
}

// Refusal tells a broker what it must do before its requests are served.
type Refusal string

// Refusals.
const (
	// Diverged means that the catalog never had the broker's head. The broker must send a [Recovery].
	Diverged Refusal = "diverged"
	// Unregistered means that the broker must send a [Registration].
	Unregistered Refusal = "unregistered"
	// Superseded means that a later process has registered under the name. The broker must stop.
	Superseded Refusal = "superseded"
	// Removed means that an operator removed the broker from the cluster. The broker must stop.
	Removed Refusal = "removed"
)

// Response is the body of every successful HTTP response. Body is valid if Refusal is empty.
type Response[T any] struct {
	Refusal Refusal `json:"refusal,omitempty"`
	Body    T       `json:"body"`
}

// Registration announces a broker process.
type Registration struct {
	Node Node `json:"node"`
	// Replaces is required if the incarnation does not continue the registered one. It names that
	// one's StartID, so that a delayed request cannot mark a healthy broker's copies as lost.
	Replaces string `json:"replaces,omitempty"`
	// Formats is the broker's range of format versions.
	Formats control.FormatRange `json:"formats,omitzero"`
	// NewDirectory is set if this process has created its data directory.
	NewDirectory bool `json:"new_directory,omitempty"`
}

// Registered is the response to a [Registration].
type Registered struct {
	// StartID is the registered process. If it is another one, repeat the request with Replaces set.
	StartID string `json:"start_id"`
}

// Report is a heartbeat with the broker's status.
type Report struct {
	Heartbeat
	// Sequence rises with each report to an instance, which ignores those that arrive late.
	Sequence  uint64           `json:"sequence"`
	ClockSkew time.Duration    `json:"clock_skew,omitempty"`
	Status    *control.Status  `json:"status,omitempty"`
	Orphans   []control.Orphan `json:"orphans,omitempty"`
	Usage     []Usage          `json:"usage,omitempty"`
	// Measures announces that the broker sends a [MeasurePoll].
	Measures bool `json:"measures,omitempty"`
	// Saved is the version of the catalog that the broker would start from without a control plane.
	Saved uint64 `json:"saved,omitempty"`
	// Formats repeats [Registration.Formats], which a catalog lacks after a merge.
	Formats control.FormatRange `json:"formats,omitzero"`
	// RecordedFormat is the format version that the broker's data directory has durably recorded.
	RecordedFormat control.Format `json:"recorded_format,omitempty"`
	// Instances lists the control plane instances that the broker reports to. They have no rows in the
	// catalog, and learn each other's ranges this way.
	Instances []Instance `json:"instances,omitempty"`
	// Tier is nil if the broker has no store for tiered logs.
	Tier *TierReport `json:"tier,omitempty"`
	// RunsStoreJobs announces that the broker carries out [Receipt.StoreJobs].
	RunsStoreJobs bool `json:"runs_store_jobs,omitempty"`
	// StoreResults holds the outcomes of the jobs in the instance's last receipt that have ended.
	StoreResults []StoreResult `json:"store_results,omitempty"`
	// Volume names the file system of the data directory. Brokers with the same name share their free
	// space. It is empty if it is unknown.
	Volume string `json:"volume,omitempty"`
	// AuditEntries counts the audit entries that a drain must wait for.
	AuditEntries int `json:"audit_entries,omitempty"`
}

// Instance is what a broker has last heard from a control plane instance.
type Instance struct {
	URL string `json:"url"`
	// Responded is set once the instance has accepted a heartbeat of this broker process.
	Responded bool `json:"responded,omitempty"`
	// Silence is the time since the latest such heartbeat or, if there was none, since the broker learned
	// of the instance.
	Silence *time.Duration `json:"silence,omitempty"`
	// Formats is the latest [Receipt.Formats].
	Formats control.FormatRange `json:"formats,omitzero"`
}

// Receipt is the response to a [Report].
type Receipt struct {
	Version uint64    `json:"version"` // version of the catalog
	Time    time.Time `json:"time"`
	// Usage is the quota usage of the other brokers.
	Usage []Usage `json:"usage,omitempty"`
	// Formats is the instance's range of format versions.
	Formats control.FormatRange `json:"formats,omitzero"`
	// Tier is set while a request waits for this broker to examine its store.
	Tier *TierOrder `json:"tier,omitempty"`
	// StoreJobs lists the jobs whose results the instance waits for.
	StoreJobs []StoreJob `json:"store_jobs,omitempty"`
	// Draining asks the broker to forward the audit entries that it is holding.
	Draining bool `json:"draining,omitempty"`
}

// Lead asks for new generations of one-copy shards. The response is a list of assignments.
type Lead []control.ShardRef

// Forget confirms that the broker has removed the data of deleted logs.
type Forget []batch.LogID

// Recovery gives a restored catalog what a broker knows. With the zero head and nothing to merge, it only
// reads the catalog, and needs no registration.
type Recovery struct {
	// Snapshot is the catalog at the request's head. It is ignored if the catalog had that head.
	Snapshot Snapshot `json:"snapshot"`
	// Formats is the broker's range of format versions.
	Formats control.FormatRange `json:"formats,omitzero"`
}

// CompareLogs orders log ids as in a snapshot.
func CompareLogs(a, b batch.LogID) int { return bytes.Compare(a[:], b[:]) }

// CompareShards orders shards as in a snapshot.
// Code that acts on a map of shards sorts it first, so that a simulation is repeatable.
func CompareShards(a, b control.ShardRef) int {
	return cmp.Or(CompareLogs(a.Log, b.Log), cmp.Compare(a.Shard, b.Shard))
}

// GroupOrphans sorts shards and groups them by log, for [Report.Orphans].
func GroupOrphans(shards []control.ShardRef) (orphans []control.Orphan) {
	slices.SortFunc(shards, CompareShards)
	for i, s := range shards {
		if i == 0 || shards[i-1].Log != s.Log {
			orphans = append(orphans, control.Orphan{ID: s.Log.String()})
		}
		last := &orphans[len(orphans)-1]
		last.Shards = append(last.Shards, s.Shard)
	}
	return orphans
}

// MigratesHeader is in every response to a [Recovery]. If the instance cannot read its catalog yet, it shows
// that the instance will migrate the catalog, and not run an earlier format version.
const MigratesHeader = "Margay-Migrates"

// KafkaGroupsPath creates the cache of Kafka consumer groups, unless it exists. Both bodies are
// empty.
const KafkaGroupsPath = Prefix + "kafka-groups"

// KafkaTransactionsPath permanently enables Kafka transactions. Both bodies are empty.
const KafkaTransactionsPath = Prefix + "kafka-transactions"

// SchemasPath creates the cache of the schema registry, unless it exists. Both bodies are empty.
const SchemasPath = Prefix + "schemas"
