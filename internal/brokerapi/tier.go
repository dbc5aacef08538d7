// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"time"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// TierOrder asks a broker to examine its store now. An instance repeats it until a [TierReport] has its id.
type TierOrder struct {
	ID string `json:"id"` // random
	// Claim makes the broker first write its cluster into the store as the owner, unless there is another.
	Claim bool `json:"claim,omitempty"`
	// Force makes a claim replace another owner.
	Force bool `json:"force,omitempty"`
	// Prune replaces the examination.
	Prune *PruneOrder `json:"prune,omitempty"`
}

// TierReport describes a broker's store.
type TierReport struct {
	Store  string      `json:"store"` // URL
	Access StoreAccess `json:"access,omitempty"`
	// Failing means that the latest check of the store has failed.
	Failing bool `json:"failing,omitempty"`
	// Results holds the outcomes of the latest orders.
	Results []TierResult `json:"results,omitempty"`
}

// StoreAccess says whether a broker should lead tiered shards.
type StoreAccess string

const (
	// StoreUsable means that the broker can use its store.
	StoreUsable StoreAccess = ""
	// StoreDoubtful means that the broker keeps its tiered shards, but others go first for new ones. Its store
	// is untested, or has only just failed or recovered.
	StoreDoubtful StoreAccess = "doubtful"
	// StoreLost means that the broker passes its tiered shards to brokers with [StoreUsable], if there are any.
	StoreLost StoreAccess = "lost"
)

// TierResult is the outcome of a [TierOrder].
type TierResult struct {
	ID string `json:"id"`
	// Owned is set if the store names the broker's cluster as its owner.
	Owned bool `json:"owned,omitempty"`
	// Problem is empty if the broker could write, list, read and delete an object.
	Problem string `json:"problem,omitempty"`
	// Prune is set if the broker has carried out a [PruneOrder].
	Prune *PruneResult `json:"prune,omitempty"`
}

// PruneTimeout bounds a broker's work on a [PruneOrder].
const PruneTimeout = 20 * time.Second

// PruneOrder asks a broker for the unused objects of the shards that it leads, and for the objects of the
// shards that its catalog lacks. It first removes those that the order selects.
type PruneOrder struct {
	Logs       []string `json:"logs,omitempty"` // ids; empty for the whole store
	Duplicates bool     `json:"duplicates,omitempty"`
	Strays     bool     `json:"strays,omitempty"`
	// Unlisted has, by log id, the first shard to remove. Neither the committed catalog nor any disk has
	// it or a later one.
	Unlisted map[string]int `json:"unlisted,omitempty"`
}

// PruneResult lists what remains after a [PruneOrder].
type PruneResult struct {
	Leftovers []control.TierLeftover `json:"leftovers,omitempty"` // by log id and kind
	Truncated bool                   `json:"truncated,omitempty"` // later logs are omitted
}

// StoreJob asks a broker to read its store for a recovery. It changes nothing. An instance repeats it until
// a [Report] has its result.
type StoreJob struct {
	ID      string `json:"id"` // hash of the other fields
	Attempt string `json:"attempt"`
	// Only limits a listing to one log, unless it is zero.
	Only batch.LogID `json:"only,omitzero"`
	// Prepare replaces the listing, if it is set.
	Prepare *Preparation `json:"prepare,omitempty"`
}

// Preparation asks a broker to plan the recovery of some shards, and to keep the results ready. It applies
// one when the catalog gives it the shard at [PreparedShard.Generation].
type Preparation struct {
	Request control.RecoverRequest `json:"request"`
	Log     control.Log            `json:"log"`
	Shards  []ShardTarget          `json:"shards"`
}

// ShardTarget is a shard as the catalog knows it, and the broker that is to recover it.
type ShardTarget struct {
	Shard      uint32 `json:"shard"`
	Node       string `json:"node"`
	Generation uint64 `json:"generation"`
	Leads      bool   `json:"leads,omitempty"` // otherwise no broker does
	Loss       string `json:"loss,omitempty"`  // describes copies that the recovery abandons
}

// StoreResult is the outcome of a [StoreJob].
type StoreResult struct {
	ID      string          `json:"id"`
	Problem string          `json:"problem,omitempty"`
	Logs    []StoredLog     `json:"logs,omitempty"`
	Shards  []PreparedShard `json:"shards,omitempty"`
}

// StoredLog is what a store has of one log.
type StoredLog struct {
	ID       batch.LogID  `json:"id"`
	Settings *control.Log `json:"settings,omitempty"` // nil without a readable description
	Shards   int          `json:"shards"`
	Objects  int          `json:"objects"`
	Bytes    int64        `json:"bytes"`
}

// PreparedShard is the plan for one [ShardTarget].
type PreparedShard struct {
	control.ShardRecovery
	// Generation is set if the shard is ready. It is above all that the shard has had.
	Generation uint64 `json:"generation,omitempty"`
	// KeepsLog is set if a ready shard only regains objects, so that it need not skip offsets.
	KeepsLog bool `json:"keeps_log,omitempty"`
	// End is the end of the log that a ready shard has served so far, or 0.
	End uint64 `json:"end,omitempty"`
}

// StoreJobs carries out jobs without blocking. It starts a job unless it is known, and returns its result if
// it has ended. Otherwise the call that starts it has ended called afterwards.
type StoreJobs func(job StoreJob, ended func()) (result StoreResult, done bool)
