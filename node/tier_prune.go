// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"errors"
	"sync"

	"margay.dev/storage/tier"
	"margay.dev/wire/control/brokerapi"
)

// tendTier searches the store for unused objects, and carries out the orders to prune it, until ctx ends.
func (n *node) tendTier(ctx context.Context) {
	if n.tier.store == nil {
		return
	}
	var survey sync.WaitGroup
	defer survey.Wait()
	survey.Go(func() { n.broker.SurveyTier(ctx) })
	n.tier.pruner.Run(ctx)
}

func (n *node) pruneTier(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	result, err := n.broker.PruneTier(ctx, order)
	if errors.Is(err, tier.ErrUnclaimed) && n.tier.private != nil && !n.tierInUse() { // the node has not created its store
		return result, nil
	}
	return result, err
}
