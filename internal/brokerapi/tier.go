// SPDX-License-Identifier: Apache-2.0

package brokerapi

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
