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

// OnScattered calls f on another goroutine once the shard is scattered, unless stop is called first.
func (s *Shard) OnScattered(f func()) (stop func() bool) { return s.placement.OnScattered(f) }

// RaisePlacement returns once the shard has committed at least the given placement.
func (s *Shard) RaisePlacement(ctx context.Context, level shard.Placement) error {
	return s.placement.Raise(ctx, level)
}

// RaisePlacementLater is like [Shard.RaisePlacement], but neither waits nor reports a failure.
func (s *Shard) RaisePlacementLater(level shard.Placement) { s.placement.RaiseLater(level) }

// HoldsKafkaStrays reports whether [shardjobs.PlacementTracker.Strays] finds records that are known
// to be a Kafka producer's.
func (s *Shard) HoldsKafkaStrays(ctx context.Context, home func(key []byte) uint32) (bool, *code.Error) {
	found, err := s.placement.Strays(ctx, home)
	return found.Kafka > 0, err
}
