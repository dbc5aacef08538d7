// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/storage/keyindex"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// sweepKeys limits the keys expired in one step, and so the delay that expiry adds to a publish. Under a
// heavy load, [keys.sweep] raises the limit.
const sweepKeys = 4096

// sweepKeysIfFull is the limit in a full memory log, whose reserve must hold the step's tombstones.
const sweepKeysIfFull = 100

// expiredBatchBytes limits the keys in one batch of tombstones. A single key may be as large as a batch.
const expiredBatchBytes = 512 << 10

// sweep appends tombstones for a cache's expired keys, so that watchers learn of each expiry
// exactly once, even one that happened while the shard had no leader. Reads treat a key as absent
// from its deadline regardless.
//
// Keys with a pending write are skipped. Each batch of tombstones must commit before the next,
// because the index lists its keys until then. A step may therefore expire as many further keys as were
// written during that wait, so that expiry keeps up with any rate of writes.
func (k *keys) sweep(now int64, eff *Effects) {
	if k.sweepAgain > k.log.mark {
		return
	}
	limit := sweepKeys + k.writtenSinceSweep
	k.writtenSinceSweep = 0
	if k.log.full {
		limit = sweepKeysIfFull
	}
	if at := k.sweepAt(); at == 0 || at > k.log.at(now) {
		return
	}
	at := k.log.at(now)
	var gone [][]byte
	k.index.Due(at, limit, func(key string, _ keyindex.Entry) bool {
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

// noteWritten counts a batch towards the limit of the next sweep, if expiry is behind. Otherwise keys that
// were written over hours and expire together would take one long step.
func (k *keys) noteWritten(now int64, b batch.Batch) {
	if !k.sweeps() || b.IsExpired() || b.IsCarried() {
		return
	}
	if at := k.index.NextDue(); at != 0 && at <= k.log.at(now) {
		k.writtenSinceSweep += b.Count()
	} else {
		k.writtenSinceSweep = 0
	}
}

// sweepFrees reports whether expiry is about to remove at least n keys from the index.
func (k *keys) sweepFrees(now int64, n int) bool {
	if !k.sweeps() {
		return false
	}
	due := 0
	k.index.Due(k.log.at(now), n, func(string, keyindex.Entry) bool {
		due++
		return true
	})
	return due == n
}

func errStillSweeping() *code.Error {
	return code.New(code.Overloaded, "the shard has reached max_keys, and is still removing expired keys").Retry(keysSoon)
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

// sweepAt returns when the next key expires (us), or 0 if none does or the sweep must wait.
func (k *keys) sweepAt() int64 {
	if !k.sweeps() || k.sweepAgain > k.log.mark {
		return 0
	}
	return k.index.NextDue()
}

// sweeps reports whether the shard may append the tombstones of expired keys.
func (k *keys) sweeps() bool {
	switch {
	case !k.cfg.KeepNewest || !k.ready():
		return false
	case k.cfg.Importing: // tombstones take offsets
		return false
	case k.log.full && !k.cfg.Memory: // a full memory log reserves space for them
		return false
	}
	return k.log.refusal() == nil
}
