// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"path"
	"slices"

	"margay.dev/storage"
	"margay.dev/wire/control"
)

// checkRead records damage that a read found, for [Host.Report], and returns the error for the reader.
// A shard with one copy keeps serving its intact parts. A replicated shard gives up this copy, so
// the reader gets a temporary error and continues at the next leader.
func (s *Shard) checkRead(err error) error {
	corrupt, ok := errors.AsType[*storage.CorruptError](err)
	if !ok {
		return err
	}
	s.damage.CompareAndSwap(nil, corrupt)
	if s.lead == nil || !hasSpareCopy(s.lead.set.Load()) {
		return err
	}
	s.kick()
	return fmt.Errorf("the leader's copy of shard %d is damaged; another replica is taking over", s.Ref.Shard)
}

// hasSpareCopy reports whether a majority remains if one more member is excluded. If not, a replica
// with a damaged segment stays and serves its intact parts, as a shard with one copy does.
func hasSpareCopy(set *control.Replication) bool {
	return len(set.Members)-len(set.Lost) > set.Majority()
}

// forgetDeletedDamage clears the recorded damage if its segment has been deleted.
func (s *Shard) forgetDeletedDamage() {
	damage := s.damage.Load()
	if damage == nil {
		return
	}
	if names, err := s.opts.FS.List(s.opts.Dir); err == nil && !slices.Contains(names, path.Base(damage.File)) {
		s.damage.Store(nil)
	}
}
