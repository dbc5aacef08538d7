// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"

	"margay.dev/broker/internal/shards/leader"
	"margay.dev/broker/internal/tiering/tierwrite"
	"margay.dev/internal/brokerapi"
)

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
