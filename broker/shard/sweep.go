// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// sweepKeys limits the keys expired in one step, and so the delay that expiry adds to a publish.
const sweepKeys = 100

// sweep appends tombstones for a cache's expired keys, so that watchers learn of each expiry
// exactly once, even one that happened while the shard had no leader. Reads treat a key as absent
// from its deadline regardless.
//
// Keys with a pending write are skipped. Each batch of tombstones must commit before the next,
// because the index lists its keys until then.
func (c *Core) sweep(now int64, eff *Effects) {
	if at := c.sweepAt(); at == 0 || at > c.at(now) {
		return
	}
	at := c.at(now)
	var gone [][]byte
	c.keys.index.Due(at, sweepKeys, func(key string, _ keyindex.Entry) bool {
		if _, pending := c.keys.pending.newest[key]; !pending {
			gone = append(gone, []byte(key))
		}
		return true
	})
	if len(gone) == 0 {
		// All candidates have pending writes, which reach the index when they commit.
		c.sweepAgain = c.length
		return
	}
	b := batch.BuildExpired(gone, at)
	c.rollFor(now, int64(b.Size()), eff)
	c.open(now, eff)
	c.append(now, entry{batch: b}, eff)
	c.appended(now, b)
	c.sweepAgain = c.length
	eff.Expired += len(gone)
}

// sweepAt returns when the next key expires (us), or 0 if none does or the sweep must wait. It
// pauses on a full disk, but not in a full memory log, which reserves space for it.
func (c *Core) sweepAt() int64 {
	if !c.cfg.KeepNewest || !c.keys.ready() || c.full && !c.cfg.Memory || c.lost != nil || c.sweepAgain > c.mark {
		return 0
	}
	return c.keys.index.NextDue()
}
