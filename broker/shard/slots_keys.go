// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// stagedKeys counts the keys that open transactions would add to a cache. Their release checks no limit,
// so one transaction could otherwise grow the index without bound. It is an estimate: a new key counts
// once for each batch that has it, and a new leader begins at zero. The zero value is ready.
type stagedKeys struct {
	byProducer map[uint64]int
	total      int
}

// admit counts the new keys of a batch that is about to be staged, unless they exceed the cache's limit.
func (s *stagedKeys) admit(now int64, k *keys, b batch.Batch) *code.Error {
	if !k.cfg.KeepNewest {
		return nil
	}
	if err := k.admit(now, b); err != nil {
		return err
	}
	added, stored := b.Count(), 0 // while the index is being built
	if k.ready() {
		added, stored = k.countNew(b), k.index.Len()
	}
	if excess := stored + s.total + added - k.cfg.MaxKeys; added > 0 && excess > 0 {
		if k.sweepFrees(now, excess) {
			return errStillSweeping()
		}
		return code.New(code.TooMany, "the shard's open transactions would exceed max_keys, its limit of %d keys: delete keys, "+
			"commit more often or raise the limit", k.cfg.MaxKeys).With(code.DetailLimit, uint64(k.cfg.MaxKeys)).WithClass(code.ClassFatal)
	}
	if s.byProducer == nil {
		s.byProducer = map[uint64]int{}
	}
	s.byProducer[b.ProducerID()] += added
	s.total += added
	return nil
}

func (s *stagedKeys) forget(producer uint64) {
	s.total -= s.byProducer[producer]
	delete(s.byProducer, producer)
}

// countNew returns the number of distinct keys that a batch would add to the index, which must be ready.
func (k *keys) countNew(b batch.Batch) int {
	added := map[string]struct{}{}
	var m batch.Meta
	for metas := b.Metas(); ; {
		if ok, _ := metas.Next(&m); !ok { // the batch was validated on arrival
			return len(added)
		}
		if m.Key == nil || m.Null {
			continue
		}
		if n, known := k.newest(m.Key); !known || n.gone {
			added[string(m.Key)] = struct{}{}
		}
	}
}
