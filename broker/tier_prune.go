// SPDX-License-Identifier: Apache-2.0

package broker

import (
	"context"

	"margay.dev/internal/brokerapi"
)

// SurveyTier searches the store for objects that belong to no shard, until ctx ends.
func (b *Broker) SurveyTier(ctx context.Context) { b.host.SurveyTier(ctx) }

// ReviewTier has the store compared with the catalog and the manifests soon. It does not block.
func (b *Broker) ReviewTier() { b.host.ReviewTier() }

// PruneTier removes the unused objects that an order selects, and lists the rest.
func (b *Broker) PruneTier(ctx context.Context, order brokerapi.PruneOrder) (brokerapi.PruneResult, error) {
	return b.host.PruneTier(ctx, order)
}
