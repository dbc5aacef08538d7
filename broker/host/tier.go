// SPDX-License-Identifier: Apache-2.0

package host

import (
	"cmp"
	"context"

	"margay.dev/broker/internal/accounting/meter"
	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/tiering/tierread"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/internal/brokerapi"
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

type (
	// TierStats describes the tiered shards that a broker leads.
	TierStats = leader.TierStats
	// TierWarning reports a shard whose objects or manifest need an operator's attention.
	TierWarning = leader.TierWarning
)

// TierStats describes the tiered shards that the host leads. It is safe for concurrent use, and calls
// neither the store nor a shard's loop.
func (h *Host) TierStats() (stats TierStats) {
	stats = leader.TierStatsOf(h.Shards())
	stats.Warnings = append(stats.Warnings, h.orphanWarnings()...)
	stats.Failure = cmp.Or(stats.Failure, h.purgeFailure())
	return stats
}

// TierOwner returns the owner that the store must name before this broker changes it. If the host has
// no catalog yet, known is false. It is safe for concurrent use.
func (h *Host) TierOwner() (owner tier.Owner, known bool) {
	if o := h.tierOwner.Load(); o != nil {
		return *o, true
	}
	return tier.Owner{}, false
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

func (h *Host) tierReadMetrics(on meter.Set) {
	stats := func() tierread.Stats { return h.shards.Archives.Stats() }
	on.GaugeFunc("margay_tier_cache_bytes", "Memory that holds parts of objects for readers, including fetches in flight.", func() float64 {
		return float64(stats().Bytes)
	})
	on.GaugeFunc("margay_tier_fetches_waiting", "Reads from the object store that are queued or in flight.", func() float64 {
		return float64(stats().Waiting)
	})
	on.CounterFunc("margay_tier_fetches_total", "Reads from the object store that have ended.", func() uint64 { return stats().Fetches })
	on.CounterFunc("margay_tier_fetch_failures_total", "Reads from the object store that failed or returned damaged bytes.", func() uint64 {
		return stats().Failures
	})
	on.CounterFunc("margay_tier_fetched_bytes_total", "Bytes read from the object store.", func() uint64 { return stats().FetchedBytes })
}

// StoreChecker watches a broker's access to the store of tiered logs.
type StoreChecker interface {
	// Access must not block or call the host.
	Access() brokerapi.StoreAccess
}

func (t TierConfig) access() brokerapi.StoreAccess {
	switch {
	case t.Store == nil:
		return brokerapi.StoreLost
	case t.Access == nil:
		return brokerapi.StoreUsable
	}
	return t.Access.Access()
}

// StoreSuspect reports whether this broker fails to change the store, or a live peer cannot use it. It is
// safe for concurrent use, and does not block.
func (h *Host) StoreSuspect() bool {
	return h.TierStats().Failure != nil || (h.cluster != nil && h.cluster.PeerLacksStore())
}

// SurveyTier searches the store for objects that belong to no shard, until ctx ends. [Host.TierStats]
// reports them. The host must have a store.
func (h *Host) SurveyTier(ctx context.Context) { h.orphanScan.Run(ctx, h.log) }

// ReviewTier has the store compared with the catalog and the manifests soon, because it may have been
// replaced. It is safe for concurrent use, and does not block.
func (h *Host) ReviewTier() {
	h.orphanScan.Repeat()
	for _, s := range h.Shards() {
		leader.ReviewTier(s)
	}
}

// PruneTier carries out an order within [brokerapi.PruneTimeout]. It is safe for concurrent use.
func (h *Host) PruneTier(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	ctx, cancel := context.WithTimeout(ctx, brokerapi.PruneTimeout)
	defer cancel()
	p := tierwrite.Prune{Order: order, Orphans: h.orphanScan, Node: h.cfg.Node, Leader: h.uploadsOf, OnDisk: h.shardsOnDisk}
	return p.Run(ctx)
}

// uploadsOf returns the uploader of a shard that this broker leads with a valid lease, or nil.
func (h *Host) uploadsOf(ref Ref) *tierwrite.Shard {
	h.health.mu.Lock()
	s := h.health.open[ref]
	h.health.mu.Unlock()
	if s == nil || !leader.MayChangeStore(s) {
		return nil
	}
	return leader.Uploads(s)
}

func (h *Host) shardsOnDisk() (refs []Ref, err error) {
	dirs, err := h.cfg.Dir.List()
	for _, d := range dirs {
		refs = append(refs, Ref{Log: d.Log, Shard: d.Shard})
	}
	return refs, err
}

// orphanWarnings describes the objects that no sweep reports.
func (h *Host) orphanWarnings() (all []TierWarning) {
	for _, s := range h.Shards() {
		if message := h.orphanScan.Unswept(leader.Uploads(s)); message != "" {
			all = append(all, TierWarning{Shard: s.Ref, Log: leader.Uploads(s).Name, Message: message})
		}
	}
	for _, message := range h.orphanScan.Warnings() {
		all = append(all, TierWarning{Message: message})
	}
	return all
}
