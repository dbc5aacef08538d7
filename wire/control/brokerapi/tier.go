// SPDX-License-Identifier: Apache-2.0

package brokerapi

// TierOrder asks a broker to examine its store now. An instance repeats it until a [TierReport] has its id.
type TierOrder struct {
	ID string `json:"id"` // random
	// Claim makes the broker first write its cluster into the store as the owner, unless there is another.
	Claim bool `json:"claim,omitempty"`
	// Force makes a claim replace another owner.
	Force bool `json:"force,omitempty"`
}

// TierReport describes a broker's store.
type TierReport struct {
	Store string `json:"store"` // URL
	// Results holds the outcomes of the latest orders.
	Results []TierResult `json:"results,omitempty"`
}

// TierResult is the outcome of a [TierOrder].
type TierResult struct {
	ID string `json:"id"`
	// Owned is set if the store names the broker's cluster as its owner.
	Owned bool `json:"owned,omitempty"`
	// Problem is empty if the broker could write, list, read and delete an object.
	Problem string `json:"problem,omitempty"`
}
