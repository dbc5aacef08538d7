// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
)

// sweepKeys limits the keys expired in one step, and so the delay that expiry adds to a publish.
const sweepKeys = 100

// expiredBatchBytes limits the keys in one batch of tombstones. A single key may be as large as a batch.
const expiredBatchBytes = 512 << 10

// sweep appends tombstones for a cache's expired keys, so that watchers learn of each expiry
// exactly once, even one that happened while the shard had no leader. Reads treat a key as absent
// from its deadline regardless.
//
// Keys with a pending write are skipped. Each batch of tombstones must commit before the next,
// because the index lists its keys until then.
func (k *keys) sweep(now int64, eff *Effects) {
	if at := k.sweepAt(); at == 0 || at > k.log.at(now) {
		return
	}
	at := k.log.at(now)
	var gone [][]byte
	k.index.Due(at, sweepKeys, func(key string, _ keyindex.Entry) bool {
		if _, pending := k.pending.newest[key]; !pending {
			gone = append(gone, []byte(key))
		}
		return true
	})
	if len(gone) == 0 {
		// All candidates have pending writes, which reach the index when they commit.
		k.sweepAgain = k.log.length
		return
	}
	k.appendExpired(now, gone, at, batch.OriginNative, eff)
	k.sweepAgain = k.log.length
}

// appendExpired appends the tombstones of expired keys, with the given timestamp (us).
func (k *keys) appendExpired(now int64, gone [][]byte, timestamp int64, origin batch.Origin, eff *Effects) {
	eff.Expired += len(gone)
	for len(gone) > 0 {
		n := countWithin(gone, expiredBatchBytes, func(key *[]byte) int { return len(*key) })
		b := batch.BuildExpired(gone[:n], timestamp)
		k.log.rollFor(now, int64(b.Size()), eff)
		k.log.open(now, eff)
		k.log.appendFrom(now, origin, entry{batch: b}, eff)
		k.appended(now, b)
		gone = gone[n:]
	}
}

// sweepAt returns when the next key expires (us), or 0 if none does or the sweep must wait. It
// pauses on a full disk, but not in a full memory log, which reserves space for it.
func (k *keys) sweepAt() int64 {
	if k.cfg.Importing { // tombstones take offsets
		return 0
	}
	if !k.cfg.KeepNewest || !k.ready() || k.log.full && !k.cfg.Memory || k.log.refusal() != nil || k.sweepAgain > k.log.mark {
		return 0
	}
	return k.index.NextDue()
}
