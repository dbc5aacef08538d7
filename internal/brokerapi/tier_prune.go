// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"time"

	"margay.dev/wire/control"
)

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
