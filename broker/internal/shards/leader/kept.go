// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"slices"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
)

// maxDeletedCaches bounds the deletions that a broker remembers for shards that are idle, or that it leads later.
const maxDeletedCaches = 1024

// NoteDeletedCache makes each shard free the kept producers of a cache in its next round. The caller must have seen
// the catalog's mark of the deletion, because a catalog that merely lacks the cache may be old (S11). Calls must
// not be concurrent.
func (f *Factory) NoteDeletedCache(id batch.LogID) {
	var ids []batch.LogID
	if known := f.deletedCaches.Load(); known != nil {
		ids = *known
	}
	if !slices.Contains(ids, id) {
		f.deletedCaches.Store(new(slices.Concat(ids[max(len(ids)+1-maxDeletedCaches, 0):], []batch.LogID{id})))
	}
}

// freeKeptProducers applies the deletions that the shard has not seen.
func (s *Loop) freeKeptProducers(now int64) {
	deleted := s.factory.deletedCaches.Load()
	if deleted == s.deletedCaches {
		return
	}
	s.deletedCaches = deleted
	for _, state := range s.core.KeptStates() {
		if slices.Contains(*deleted, state) {
			s.core.Step(now, shard.ForgetKept{State: state}, &s.eff)
		}
	}
}
