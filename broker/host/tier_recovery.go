// SPDX-License-Identifier: Apache-2.0

package host

import (
	"errors"
	"slices"
	"strings"
	"time"

	"margay.dev/broker/internal/tiering/tierrecover"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/segment"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// This file connects the host to package tierrecover.

// newRecovery returns nil unless the broker describes its shards in a store.
func (h *Host) newRecovery() *tierrecover.Service {
	if h.cfg.Tier.Store == nil || !h.cfg.Tier.Describe {
		return nil
	}
	return tierrecover.New(tierrecover.Config{
		Store: h.cfg.Tier.Store, Owner: h.TierOwner, Now: h.Time, SharedIDs: h.SharesIDs,
		NewCore: h.shards.NewDetachedCore, Copy: h.ledCopy,
	})
}

// StoreJob implements [brokerapi.StoreJobs].
func (h *Host) StoreJob(job brokerapi.StoreJob, ended func()) (result brokerapi.StoreResult, done bool) {
	if h.shards.Recovery == nil {
		return brokerapi.StoreResult{ID: job.ID, Problem: "tier.url is not set"}, true
	}
	return h.shards.Recovery.Do(job, ended)
}

// ledCopy implements [tierrecover.Config.Copy].
func (h *Host) ledCopy(ref Ref) (c tierrecover.Copy, ok bool) {
	h.health.mu.Lock()
	open, state := h.health.open[ref], h.health.shards[ref].State
	h.health.mu.Unlock()
	if open != nil {
		return tierrecover.Copy{View: new(open.View())}, true
	}
	if state != Quarantined {
		return c, false
	}
	names, err := h.cfg.FS.List(h.cfg.Dir.ShardDir(ref.Log, ref.Shard))
	c.Damaged = slices.ContainsFunc(names, func(name string) bool { return strings.HasSuffix(name, segment.Suffix) })
	return c, err == nil || errors.Is(err, storage.ErrNotExist)
}

// dueSeed returns the seed that must be installed before a shard opens again, or nil.
func (h *Host) dueSeed(ref Ref, l *catalogLog) *tierrecover.Seed {
	if a := l.assignments[ref.Shard]; h.assigned(l, a) && l.log.Tiered {
		if seed := h.shards.Recovery.Due(ref, a.Generation); seed != nil {
			h.seeds[ref] = seed
		}
	} else {
		delete(h.seeds, ref)
	}
	if seed := h.seeds[ref]; seed != nil && seed.Ended() {
		delete(h.seeds, ref)
	}
	return h.seeds[ref]
}

// installSeed closes a shard, and then installs its seed in the background.
func (h *Host) installSeed(ref Ref, s *shardEntry, l *control.Log, seed *tierrecover.Seed) {
	s.damaged = nil // those files are replaced
	switch {
	case s.inUse():
		s.close(code.New(code.Opening, "shard %d is being recovered from the store", ref.Shard).Retry(50 * time.Millisecond))
	case h.stopping: // closeAll waits for the work in flight, so none may begin
	default:
		h.changeClosed(s, ref, "recovering a shard from the store", func() error {
			defer h.disk.BeginRecovery()()
			return seed.Install(h.cfg.Dir, h.store.Options(ref, l))
		}, shardEntry{})
	}
}
