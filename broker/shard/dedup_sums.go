// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"crypto/sha256"

	"margay.dev/wire/batch"
)

// The repeat of an increment returns the first sum (C3). Compaction may remove the record that holds it within the
// dedup window, so the leader keeps the sum with the id. No checkpoint or state note has it.

// keySum is the result of an increment.
type keySum struct {
	key   [sha256.Size / 2]byte // a hash, which has a fixed size and does not keep an erased key
	value int64
}

// hashOfKey returns the hash of the key of a batch's first record.
func hashOfKey(b batch.Batch) [sha256.Size / 2]byte {
	var m batch.Meta
	_, _ = b.Metas().Next(&m) // the batch was validated on arrival
	hash := sha256.Sum256(m.Key)
	return [sha256.Size / 2]byte(hash[:])
}

// sumOf returns the result of a batch with a dedup id, if this leader has just appended it as an increment.
func (t *dedups) sumOf(b batch.Batch) *keySum {
	pending := t.log.pending
	if len(pending) == 0 {
		return nil
	}
	e := &pending[len(pending)-1]
	if len(e.sums) != 1 || e.batch.Sequence() != b.Sequence() {
		return nil
	}
	return &keySum{key: hashOfKey(b), value: e.sums[0]}
}

// RememberedSums returns the [Ack.Sums] for a duplicate of the record at an offset, or nil if they are not in memory.
func (c *Core) RememberedSums(retry *Publish, offset uint64) []int64 {
	id := retry.Batch.DedupID()
	if id == nil || len(retry.Derives) != 1 || !retry.Derives[0].Op.adds() {
		return nil
	}
	was := c.dedups.find(id)
	if was == nil || was.offset != offset || was.sum == nil {
		return nil
	}
	// The caller is authorized only for the key that it sent, and may have used another writer's id.
	if was.sum.key != hashOfKey(retry.Batch) {
		return nil
	}
	return []int64{was.sum.value}
}
