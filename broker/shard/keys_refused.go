// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"math"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// admit refuses a publish that would add more keys than a cache may hold. Overwrites and
// deletions are accepted. If expired keys are in the way, the refusal is retryable.
func (k *keys) admit(now int64, b batch.Batch) *code.Error {
	freeKeys, err := k.free()
	if err != nil || b.Count() <= freeKeys {
		return err
	}
	excess, first := k.excess(b, freeKeys)
	if excess == 0 {
		return nil
	}
	if err := k.checkShortage(now, excess, first); err != nil {
		return err
	}
	return code.New(code.TooMany, "the shard has reached max_keys, its limit of %d keys: delete keys or raise the limit", k.cfg.MaxKeys).
		With(code.DetailLimit, uint64(k.cfg.MaxKeys)).With(code.DetailIndex, first).WithClass(code.ClassFatal) // retrying does not help
}

// free returns the number of keys that the shard can still take, which may be negative. If the index is not ready, the
// result is an error or no limit.
func (k *keys) free() (int, *code.Error) {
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
	return k.cfg.MaxKeys - k.index.Len() - (k.pending.len() - k.pending.tombstones), nil
}

// checkShortage returns an error if new keys do not fit for another reason than max_keys: the node's key memory is full,
// or enough keys are about to expire. excess and first are as in [keys.excess].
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

// excess returns the number of keys that must go before a batch's new keys fit, and the index of the first
// record that does not fit. freeKeys may be negative.
func (k *keys) excess(b batch.Batch, freeKeys int) (excess int, first uint64) {
	var m batch.Meta
	for metas, i := b.Metas(), uint64(0); ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return excess, first
		}
		if !k.addsKey(&m) {
			continue
		}
		if freeKeys--; freeKeys >= 0 {
			continue
		}
		if excess == 0 {
			first = i
		}
		excess = -freeKeys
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
	first, _ := refusal.Details.Get(code.DetailIndex)
	words := make([]uint64, p.Batch.Count()/64+1)
	var m batch.Meta
	for metas, i := p.Batch.Metas(), uint64(0); ; i++ {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			break
		}
		if i >= first && k.addsKey(&m) {
			words[i/64] |= 1 << (i % 64)
		}
	}
	refusal.Details.Refused = code.IndexesOf(words)
}

// addsKey reports whether a record would add a key to the index.
func (k *keys) addsKey(m *batch.Meta) bool { return m.Key != nil && !m.Null && k.lacks(m.Key) }

// lacks reports whether the index will lack a key once the pending batches commit.
func (k *keys) lacks(key []byte) bool {
	n, known := k.newest(key)
	return !known || n.gone
}
