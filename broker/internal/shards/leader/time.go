// SPDX-License-Identifier: Apache-2.0

package leader

import "time"

// Now returns the shard's time in Unix microseconds, by which records are stamped and expire. It is
// never below the last append time, and never decreases while the shard is open.
func (s *Shard) Now() int64 { return s.clock.Now() }

// Skew returns how far the shard's time is ahead of the broker's wall clock. It is zero unless that time was set
// back or is behind an earlier leader's. It is negative if a single node's clock was set forward, or
// while no other clock confirms a broker's.
func (s *Shard) Skew() time.Duration { return s.clock.Skew() }
