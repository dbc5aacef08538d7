// SPDX-License-Identifier: Apache-2.0

package leader

import "margay.dev/internal/brokerapi"

// This file has what only the leader of a replicated shard asks of its shard.

// Uncommitted reports whether any batch has yet to commit.
func (s *Loop) Uncommitted() bool { return s.core.View().Uncommitted > 0 }

// PrepareHandover demands a flush. It first starts a new segment if the newest is above maxReplay
// bytes, because the successor replays that one before it serves.
func (s *Loop) PrepareHandover(now, maxReplay int64) {
	s.core.Roll(now, maxReplay, &s.eff)
	s.eff.Flush = true
}

// GenerationEnd returns the end of the latest generation, up to the given one, in the log's history.
func (s *Loop) GenerationEnd(generation uint64) brokerapi.Position {
	generation, length := s.core.GenerationEnd(generation)
	return brokerapi.Position{Generation: generation, Length: length}
}

// Repaired reports that a damaged segment has been replaced.
func (s *Loop) Repaired() { s.log.Repaired() }
