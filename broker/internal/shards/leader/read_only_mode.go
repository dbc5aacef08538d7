// SPDX-License-Identifier: Apache-2.0

package leader

import (
	"sync/atomic"

	"margay.dev/broker/shard"
	"margay.dev/wire/control"
)

// readOnlyMode is a shard's progress under an operator's [control.ReadOnly].
type readOnlyMode struct {
	applied *control.ReadOnly // order that the core has; the loop owns it
	drained atomic.Uint64     // version of the latest order under which the core has drained
}

// applyReadOnly passes a changed order to the core. It begins every round, and only rounds take
// changes, so a shard that opens under an order never takes one.
func (s *Loop) applyReadOnly(now int64) {
	order := s.factory.ReadOnly.Load()
	if order == s.mode.applied {
		return
	}
	s.mode.applied = order
	s.core.Step(now, shard.ReadOnly{Refusal: order.Refusal()}, &s.eff)
	s.retention.checkSoon()
	if s.writer.schedule.dirty() {
		s.eff.Flush = true // a lazy log must not lose its end while a standby copies that
	}
}

// noteDrained must follow the publication of the view, from which a standby takes its last position.
func (s *Loop) noteDrained() {
	if s.core.Drained() {
		s.mode.drained.Store(s.mode.applied.Version)
	}
}

// DrainedUnder reports whether the shard has committed its last change under the order with a version.
// It is safe for concurrent use.
func (s *Loop) DrainedUnder(version uint64) bool { return s.mode.drained.Load() == version }
