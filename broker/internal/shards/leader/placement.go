// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"context"

	"margay.dev/broker/internal/shards/shardjobs"
	"margay.dev/broker/shard"
	"margay.dev/wire/code"
)

// Placement returns the shard's committed placement.
func (s *Shard) Placement() shard.Placement { return s.view.Load().Placement }

// PlacementTracker returns the part of the shard that searches for scattered keys and changes the
// placement.
func (s *Shard) PlacementTracker() *shardjobs.PlacementTracker { return s.placement }

// HoldsKafkaStrays reports whether [shardjobs.PlacementTracker.Strays] finds records that are known
// to be a Kafka producer's.
func (s *Shard) HoldsKafkaStrays(ctx context.Context, home func(key []byte) uint32) (bool, *code.Error) {
	found, err := s.placement.Strays(ctx, home)
	return found.Kafka > 0, err
}
