// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"path"

	"margay.dev/broker/internal/disk/doubt"
	"margay.dev/wire/wait"
)

// doubts lists the shards that this broker wrote without a confirmation.
type doubts struct {
	heldTime  *doubt.Set // shards written while the clock was unconfirmed, with the first offset
	unvouched *doubt.Set // shards written while their log may have been deleted, with the first sequence
}

// Names of the [doubt.Set] files in the data directory.
const (
	heldTimeFile  = "unconfirmed-time.json"
	unvouchedFile = "unconfirmed-logs.json"
)

// openDoubts reads one of the cluster's sets.
func (c *Cluster) openDoubts(name string) *doubt.Set {
	dir := c.cfg.Dir
	stored := func() (refs []Ref) {
		shards, _ := dir.List() // a disk that cannot list them fails their openings too
		for _, s := range shards {
			refs = append(refs, Ref{Log: s.Log, Shard: s.Shard})
		}
		return refs
	}
	set, err := doubt.Open(dir.FS(), path.Join(dir.Path(), name), stored)
	if err != nil {
		c.Log.Warn("treating every shard as listed in a damaged file", "error", err)
	}
	return set
}

// Vouched reports whether no log can have been deleted without this broker's knowledge. c may be nil.
func (c *Cluster) Vouched() bool {
	return c == nil || c.cfg.CatalogVouched == nil || c.cfg.CatalogVouched()
}

// NoteUnvouched durably notes the sequence of the first record that a shard appends while [Cluster.Vouched]
// is false. It calls mayBlock before it waits for the disk.
func (c *Cluster) NoteUnvouched(ref Ref, sequence uint64, mayBlock func()) error {
	return c.unvouched.Add(ref, sequence, func() {
		wait.Signal(c.Woken) // so that the host starts to poll
		mayBlock()
	})
}

// Unvouched returns the notes of [Cluster.NoteUnvouched].
func (c *Cluster) Unvouched() *doubt.Set { return c.unvouched }

// HeldTime returns the notes of the shards that were written with an unconfirmed clock. If c is nil, it
// returns nil.
func (c *Cluster) HeldTime() *doubt.Set {
	if c == nil {
		return nil
	}
	return c.heldTime
}
