// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"iter"
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// admit refuses a publish that would leave a cache with more keys than it may hold. Overwrites and
// deletions are accepted. If expired keys are in the way, the refusal is retryable.
func (k *keys) admit(now int64, b batch.Batch) *code.Error {
	freeKeys, err := k.free(b.Count())
	if err != nil || b.Count() <= freeKeys {
		return err
	}
	// The batch is stored as a whole, so the order of its records does not matter.
	added, deleted := k.netChange(b)
	excess := added - k.freedBy(deleted) - freeKeys
	if added == 0 || excess <= 0 {
		return nil
	}
	for first := range k.unfit(b, freeKeys) {
		return k.refuseKeys(now, excess, first)
	}
	return nil // only reserved keys are beyond the limit
}

// refuseKeys returns the error for new keys that do not fit. excess is the number of keys that must go before they do,
// and first is the index of the first record that does not fit.
func (k *keys) refuseKeys(now int64, excess int, first uint64) *code.Error {
	if err := k.checkShortage(now, excess, first); err != nil {
		return err
	}
	return code.New(code.TooMany, "the shard has reached max_keys, its limit of %d keys: delete keys or raise the limit", k.cfg.MaxKeys).
		With(code.DetailLimit, uint64(k.cfg.MaxKeys)).With(code.DetailIndex, first).WithClass(code.ClassFatal) // retrying does not help
}

// free returns the number of keys that the shard can still take after the pending batches, which may be negative. A
// result of at least wanted may be too low. If the index is not ready, the result is an error or no limit.
func (k *keys) free(wanted int) (int, *code.Error) {
	switch {
	case !k.cfg.KeepNewest:
		return math.MaxInt, nil
	case !k.ready() && len(k.since)+k.pending.len() < k.cfg.MaxKeys:
		return math.MaxInt, nil
	case !k.ready():
		return 0, code.New(code.Opening, "the shard is still building its key index, and %d new keys are waiting", len(k.since)).Retry(keysSoon)
	case k.errFull != nil:
		return 0, nil //nolint:nilerr // no key fits, and checkShortage reports why
	}
	free := k.cfg.MaxKeys - k.index.Len()
	if free-k.pending.maxGrowth() < wanted {
		k.pending.countGrowth(k.index)
	}
	return free - k.pending.maxGrowth(), nil
}

// reservedSlack is how far reserved keys may exceed max_keys. A processor whose states have filled its cache must still
// take its locks, and store why it is blocked.
const reservedSlack = 4096

// fits reports whether the shard takes a new key, given a result of [keys.free].
func (k *keys) fits(key []byte, freeKeys int) bool {
	if batch.IsReserved(key) && k.errFull == nil {
		freeKeys += reservedSlack
	}
	return freeKeys > 0
}

// freedBy returns the number of new keys that fit in the place of deleted ones.
func (k *keys) freedBy(deleted int) int {
	if k.errFull != nil { // the node is short of bytes, and a new key may be longer
		return 0
	}
	return deleted
}

// checkShortage returns an error if new keys do not fit for another reason than max_keys: the node's key memory is full,
// or enough keys are about to expire. excess and first are as in [keys.refuseKeys].
func (k *keys) checkShortage(now int64, excess int, first uint64) *code.Error {
	switch {
	case k.errFull != nil:
		refusal := *k.errFull
		return refusal.With(code.DetailIndex, first)
	case k.sweepFrees(now, excess):
		return errStillSweeping()
	}
	return nil
}

// fullUntil returns the offset below which all records must commit before the cache is certain to be full. A pending
// key may be rolled back.
func (k *keys) fullUntil() uint64 {
	if k.pending.len() > 0 {
		return k.log.nextOffset
	}
	return 0
}

// keyChanges follows the records of a batch that is yet to be appended. It has only the keys that they add, as true,
// or delete, as false.
type keyChanges map[string]bool

// growth returns by how much a record would raise the number of keys, after the changes so far.
func (c keyChanges) growth(k *keys, m *batch.Meta) int {
	if m.Key == nil {
		return 0
	}
	existed, changed := c[string(m.Key)]
	if !changed {
		existed = !k.lacks(m.Key)
	}
	return growthOf(existed, !m.Null)
}

// note adds a record whose growth is not 0.
func (c keyChanges) note(m *batch.Meta) {
	if _, undoes := c[string(m.Key)]; undoes {
		delete(c, string(m.Key))
		return
	}
	c[string(m.Key)] = !m.Null
}

// netChange counts the keys that exist only after a batch, and those that exist only before it.
func (k *keys) netChange(b batch.Batch) (added, deleted int) {
	changes := keyChanges{}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			break
		}
		if changes.growth(k, &m) != 0 {
			changes.note(&m)
		}
	}
	for _, exists := range changes {
		if exists {
			added++
		}
	}
	return added, len(changes) - added
}

// unfit yields the index of each record that would be refused if the batch's records came one by one. The batch fits
// without them. freeKeys may be negative.
func (k *keys) unfit(b batch.Batch, freeKeys int) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		changes, free := keyChanges{}, freeKeys
		var m batch.Meta
		for metas, i := b.Metas(), uint64(0); ; i++ {
			if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
				return
			}
			switch growth := changes.growth(k, &m); {
			case growth < 0:
				free += k.freedBy(1)
				changes.note(&m)
			case growth == 0:
			case k.fits(m.Key, free):
				free--
				changes.note(&m)
			case !yield(i):
				return
			}
		}
	}
}

// listsRefused reports whether a refusal of new keys must list all their records. It must not if some of them fit once
// the expired keys are gone.
func (k *keys) listsRefused(now int64, refusal *code.Error) bool {
	return refusal.Details.Set.Has(code.DetailIndex) && !k.sweepFrees(now, 1)
}

// listRefused adds all records whose keys do not fit to a refusal of [keys.admit], which names the first.
// Otherwise the client would resend the batch once for each.
func (k *keys) listRefused(now int64, p *Publish, refusal *code.Error) {
	if !k.listsRefused(now, refusal) {
		return
	}
	freeKeys, _ := k.free(p.Batch.Count()) // it has succeeded for the refusal
	words := make([]uint64, p.Batch.Count()/64+1)
	for i := range k.unfit(p.Batch, freeKeys) {
		words[i/64] |= 1 << (i % 64)
	}
	refusal.Details.Refused = code.IndexesOf(words)
}

// lacks reports whether the index will lack a key once the pending batches commit.
func (k *keys) lacks(key []byte) bool {
	n, known := k.newest(key)
	return !known || n.gone
}
