// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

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
	// RaisesFormat is always set.
	// Release 0.13 reads this; delete it in the next release.
	RaisesFormat bool `json:"raises_format,omitempty"`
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
}

// StoreJobs carries out jobs without blocking. It starts a job unless it is known, and returns its result if
// it has ended. Otherwise the call that starts it has ended called afterwards.
type StoreJobs func(job StoreJob, ended func()) (result StoreResult, done bool)
