// SPDX-License-Identifier: Apache-2.0

package replica

import (
	"cmp"
	"slices"

	"margay.dev/internal/brokerapi"
)

// Broker is what a replica knows about a broker.
type Broker struct {
	// Of a peer.
	StartID string  // start id of the process that connected last
	Alive   bool    // the process with StartID has sent a ping within the last second
	Inbound Session // the open session that it dialed, if any
	Hung    bool    // one of its shards has been blocked on its disk for seconds

	// Unfit means that the broker should lead only if no other can, for example with a full disk.
	Unfit bool
	// LacksStore means that the shard is tiered, and the broker is not known to be able to use the store.
	LacksStore bool

	// Of this broker.
	Damaged  bool // its copy has an unreadable part
	Leaving  bool // it should hand over the shards that it leads, for example because it is stopping
	NotReady bool // it can vote, but must not campaign yet
	// LostStore means that it has lacked the store for long enough to hand over to a member that has it.
	LostStore bool
	// SlowLinks means that its links to the other brokers are much slower than theirs.
	SlowLinks bool
}

// Record is what a broker stores about a shard. It outlives the broker's copy, and goes only with
// the log.
type Record struct {
	// Assignment is the newest that the broker has acted on. Its generation counts as promised.
	Assignment brokerapi.Assignment `json:"assignment"`
	// Copy is the latest copy that the broker has held.
	Copy brokerapi.Copy `json:"copy,omitzero"`
	// Lost, if set, is why Copy may lack batches that it has confirmed.
	Lost string `json:"lost,omitempty"`
}

// Retire reports whether node may delete its copy, given the catalog's own assignment. If so, the
// caller must store the returned record first.
func (r Record) Retire(node string, catalog brokerapi.Assignment) (Record, bool) {
	set := catalog.Replication
	if set == nil || !slices.Contains(set.Retired, node) {
		return r, false
	}
	if set.Changing { // the remaining members may not have everything yet
		return r, false
	}
	if catalog.Compare(r.Assignment) < 0 { // the broker may have joined again
		return r, false
	}
	r.Assignment = catalog.WithoutPlan()
	r.Lost = "the copy was deleted" // so that the broker never votes without its files
	return r, true
}

// ElectSelf returns the record with which the broker of a shard with one copy starts a generation,
// above the given one. known is the newest assignment that the broker knows. The caller must store
// the record before it opens the shard. ElectSelf reports false if the shard is not this broker's.
func (r Record) ElectSelf(node, disk string, known brokerapi.Assignment, above uint64) (Record, bool) {
	a, _ := known.Merge(r.Assignment)
	only := a.Single.Copy
	switch {
	case a.Replication != nil || a.Leader != node: // the shard has moved, or is moving
		return r, false
	case only.Disk != disk: // this directory would serve the shard without its records
		return r, false
	case r.Lost != "" && !isLater(only, r.Copy): // only a forced promotion revives a lost copy
		return r, false
	}
	a.Generation = max(a.Generation, above) + 1
	a.Single.LeaderStart = ""
	return Record{Assignment: a, Copy: only}, true
}

// isLater reports whether a broker's copy a was added after its copy b, which may be the zero value.
func isLater(a, b brokerapi.Copy) bool {
	return b == brokerapi.Copy{} || cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(a.Version, b.Version)) > 0
}
