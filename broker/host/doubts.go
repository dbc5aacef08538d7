// SPDX-License-Identifier: Apache-2.0

package host

import (
	"path"

	"margay.dev/broker/internal/doubt"
)

// doubts lists the shards that this broker wrote without a confirmation.
type doubts struct {
	heldTime  *doubt.Set // shards written while the clock was unconfirmed, with the first offset; see [timeHold]
	unvouched *doubt.Set // shards written while their log may have been deleted, with the first sequence; see [Shard.noteUnvouched]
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
		c.log.Warn("treating every shard as listed in a damaged file", "error", err)
	}
	return set
}
