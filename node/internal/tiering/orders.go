// SPDX-License-Identifier: Apache-2.0

package tiering

import (
	"context"
	"errors"

	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/tiercheck"
	"margay.dev/storage/tier"
)

// Pruner returns the executor of a cluster's orders, or nil if the node has no store.
func (t *Tier) Pruner() *tiercheck.Pruner { return t.pruner }

// Examine carries out an order of a single node's own control plane.
func (t *Tier) Examine(ctx context.Context, order brokerapi.TierOrder) brokerapi.TierReport {
	report := brokerapi.TierReport{Store: t.store.String()}
	if order.Prune != nil {
		report.Results = []brokerapi.TierResult{t.pruner.Prune(ctx, order)}
		return report
	}
	// If logs are tiered already, a directory without an owner has lost their objects. An operator must decide.
	if t.private != nil && (order.Force || !t.inUse()) {
		order.Claim = true
		if err := t.private.Create(); err != nil {
			report.Results = []brokerapi.TierResult{{ID: order.ID, Problem: err.Error()}}
			return report
		}
	}
	report.Results = []brokerapi.TierResult{t.checker.Examine(ctx, order)}
	return report
}

// StoreJob implements [brokerapi.StoreJobs] for parts that are configured before the broker exists.
func (t *Tier) StoreJob(job brokerapi.StoreJob, ended func()) (brokerapi.StoreResult, bool) {
	return t.broker().StoreJob(job, ended)
}

func (t *Tier) prune(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	result, err := t.broker().PruneTier(ctx, order)
	if errors.Is(err, tier.ErrUnclaimed) && t.private != nil && !t.inUse() { // the node has not created its store
		return result, nil
	}
	return result, err
}
