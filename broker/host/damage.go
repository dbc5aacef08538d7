// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"sync/atomic"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/segment"
)

// takeoverWait is how long readers of a damaged leader are told to retry. If no other replica has
// taken over by then, the shard serves its intact parts, as a shard with one copy does.
const takeoverWait = 10 * time.Second

// checkRead records damage that a read found, and returns the error for the reader.
func (s *Shard) checkRead(err error) error {
	corrupt, ok := errors.AsType[*storage.CorruptError](err)
	if !ok {
		return err
	}
	s.damage.CompareAndSwap(nil, corrupt)
	if s.lead == nil {
		return err
	}
	return s.lead.foundDamage(err)
}

// foundDamage wakes the replica, and returns the error for the reader that found the damage.
func (l *leadership) foundDamage(err error) error {
	s := l.shard
	s.inbox.kick()
	now := s.host.cfg.Clock()
	l.damagedAt.CompareAndSwap(nil, &now)
	if len(l.set.Load().Members) == 1 || now.Sub(*l.damagedAt.Load()) > takeoverWait {
		return err
	}
	return fmt.Errorf("the leader's copy of shard %d is damaged; another replica is taking over", s.Ref.Shard)
}

// repaired records that the damage is gone.
func (l *leadership) repaired() { l.damagedAt.Store(nil) }

// forgetDeletedDamage clears recorded damage if its segment has been deleted.
func forgetDeletedDamage(damage *atomic.Pointer[storage.CorruptError], log storage.Log) {
	d := damage.Load()
	if d != nil && !slices.ContainsFunc(log.Segments(), func(s storage.SegmentInfo) bool {
		return segment.Name(s.BaseSequence) == path.Base(d.File)
	}) {
		damage.Store(nil)
	}
}

// Copy is a log that this broker has open, as a leader or a follower. The caller may only read it,
// and reads fail once the broker has closed it.
type Copy struct {
	Ref  Ref
	Log  storage.Log
	Mark uint64 // length known to be committed and flushed; on a follower it trails the leader's
}

// Copies returns the open logs, in order.
func (h *Host) Copies() (all []Copy) {
	for _, s := range h.Shards() {
		if l := s.log.Load(); l != nil && s.lead == nil {
			all = append(all, Copy{s.Ref, l.Log, min(s.View().Mark, l.State().Flushed)})
		}
	}
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		for _, r := range c.replicas {
			if r.shown.Log != nil {
				all = append(all, r.shown)
			}
		}
		c.mu.Unlock()
	}
	slices.SortFunc(all, func(a, b Copy) int { return compareRefs(a.Ref, b.Ref) })
	return all
}

// ReportDamage records damage found in one of the [Host.Copies]. The control plane replaces a damaged
// replica if the shard can do without it.
func (h *Host) ReportDamage(ref Ref, damage *storage.CorruptError) {
	h.health.mu.Lock()
	if s := h.health.open[ref]; s != nil {
		s.damage.Store(damage)
	}
	h.health.mu.Unlock()
	if c := h.cfg.Cluster; c != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if r := c.replicas[ref]; r != nil {
			r.log.flaw.Store(damage)
			signal(r.wake)
		}
	}
}
