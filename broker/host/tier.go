// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"margay.dev/broker/internal/meter"
	"margay.dev/broker/internal/tierwrite"
	"margay.dev/broker/shard"
	"margay.dev/storage/tier"
)

// TierConfig configures a broker's store for tiered logs.
type TierConfig struct {
	// Store is nil if the broker has none. Its calls must return when their context ends; see
	// [tier.Interruptible].
	Store      tier.Store
	UploadRate int64 // bytes per second, over all shards; 0 for no limit
	CacheBytes int64 // memory for the objects that are being read; default 256 MiB
	// Access is optional. Without it, a Store counts as usable.
	Access StoreChecker
	// Describe makes leaders describe their shards in the store, and enables [Host.StoreJob]. It needs [Host.Run].
	Describe bool
}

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
	Shard   Ref
	Log     string // full name
	Message string
}

// TierOwner returns the owner that the store must name before this broker changes it. If the host has
// no catalog yet, known is false. It is safe for concurrent use.
func (h *Host) TierOwner() (owner tier.Owner, known bool) {
	if o := h.tierOwner.Load(); o != nil {
		return *o, true
	}
	return tier.Owner{}, false
}

func (h *Host) newTierWriter() *tierwrite.Writer {
	cfg := &h.cfg
	return tierwrite.New(tierwrite.Config{
		Store: cfg.Tier.Store, Owner: h.TierOwner, Vouched: cfg.Cluster.vouched, Rate: cfg.Tier.UploadRate, Registerer: cfg.Registerer,
	})
}

// TierStats describes the tiered shards that the host leads. It is safe for concurrent use, and calls
// neither the store nor a shard's loop.
func (h *Host) TierStats() (stats TierStats) {
	shards := slices.DeleteFunc(h.Shards(), func(s *Shard) bool { return !s.View().Tiered() })
	slices.SortFunc(shards, func(a, b *Shard) int { return compareRefs(a.Ref, b.Ref) })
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
	stats.Warnings = append(stats.Warnings, h.surveyWarnings()...)
	stats.Failure = cmp.Or(stats.Failure, h.purgeFailure())
	return stats
}

func (s *Shard) backlog(v *shard.View) tierwrite.Backlog {
	log := s.log.Load()
	if log == nil {
		return tierwrite.Backlog{}
	}
	return tierwrite.BacklogOf(v, log.Segments())
}

func (h *Host) tierMetrics(on meter.Set) {
	on.GaugeFunc("margay_tier_remote_bytes", "Size of the uploaded segments of the shards that this broker leads.", func() float64 {
		return float64(h.TierStats().RemoteBytes)
	})
	on.GaugeFunc("margay_tier_backlog_bytes", "Size of the sealed segments that await their upload by this broker.", func() float64 {
		return float64(h.TierStats().BacklogBytes)
	})
	on.GaugeFunc("margay_tier_backlog_age_seconds", "Time since the oldest segment that awaits its upload was sealed.", func() float64 {
		return h.TierStats().BacklogAge.Seconds()
	})
	on.GaugeFunc("margay_tier_warnings", "Warnings of missing, damaged or stray objects, or of a manifest near its limit.", func() float64 {
		return float64(len(h.TierStats().Warnings))
	})
}
