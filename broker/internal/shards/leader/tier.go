// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// This file has the host's access to tiered shards. These are functions, because the methods of [Shard]
// are public API. All are safe for concurrent use.

// TierStats describes the tiered shards that a broker leads.
type TierStats struct {
	Shards       int
	RemoteBytes  int64         // size of the uploaded segments
	BacklogBytes int64         // size of the sealed segments that await their upload
	BacklogAge   time.Duration // how long the oldest of them has waited
	// Failure is the error of an upload, sweep or deletion that has not succeeded since, or nil.
	Failure  error
	Warnings []TierWarning
}

// TierWarning reports a shard whose objects or manifest need an operator's attention. Shard and Log are
// zero for objects that belong to no shard.
type TierWarning struct {
	Shard   control.ShardRef
	Log     string // full name
	Message string
}

// TierStatsOf describes the tiered ones among the shards. It calls neither the store nor a shard's loop.
func TierStatsOf(shards []*Shard) (stats TierStats) {
	shards = slices.DeleteFunc(shards, func(s *Shard) bool { return !s.View().Tiered() })
	slices.SortFunc(shards, func(a, b *Shard) int { return brokerapi.CompareShards(a.Ref, b.Ref) })
	for _, s := range shards {
		v := s.View()
		backlog := s.backlog(&v)
		stats.Shards++
		stats.RemoteBytes += v.Manifest.Bytes
		stats.BacklogBytes += backlog.Bytes
		if backlog.Bytes > 0 {
			stats.BacklogAge = max(stats.BacklogAge, time.Duration(s.Now()-backlog.Since)*time.Microsecond)
		}
		if err := cmp.Or(s.uploads.Failure(), s.describer.Failure()); err != nil && stats.Failure == nil {
			stats.Failure = fmt.Errorf("shard %d of %s: %w", s.Ref.Shard, s.uploads.Name, err)
		}
		for _, message := range append(s.uploads.Warnings(), s.log.Archive.Warnings(v.Manifest)...) {
			stats.Warnings = append(stats.Warnings, TierWarning{Shard: s.Ref, Log: s.uploads.Name, Message: message})
		}
	}
	return stats
}

func (s *Shard) backlog(v *shard.View) tierwrite.Backlog {
	log := s.log.Load()
	if log == nil {
		return tierwrite.Backlog{}
	}
	return tierwrite.BacklogOf(v, log.Segments())
}

// Uploads returns the part of a shard that uploads and sweeps its objects.
func Uploads(s *Shard) *tierwrite.Shard { return &s.uploads }

// MayChangeStore reports whether a shard is open and has a valid lease.
func MayChangeStore(s *Shard) bool { return !s.tasks.Closing() && s.CheckLease() == nil }

// ReviewTier has a tiered shard compare the store with its manifest soon. It does not block.
func ReviewTier(s *Shard) {
	if s.View().Tiered() {
		s.describer.Repeat() // first, because the next call wakes the shard
		s.uploads.SweepSoon()
	}
}
