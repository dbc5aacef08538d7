// SPDX-License-Identifier: Apache-2.0

package host

import (
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Heartbeat returns the host's current report to the control plane.
func (h *Host) Heartbeat() control.Heartbeat {
	h.mu.Lock()
	defer h.mu.Unlock()
	return control.Heartbeat{Node: h.cfg.Node, Applied: h.applied}
}

// HeartbeatChanged receives a value when a new heartbeat should be sent without delay.
func (h *Host) HeartbeatChanged() <-chan struct{} { return nil }

// Promises returns the highest generation that the host knows for each shard it holds.
func (h *Host) Promises() []control.Promise {
	var all []control.Promise
	for _, s := range h.Shards() {
		all = append(all, control.Promise{Shard: s.Ref, Generation: s.View().Generation})
	}
	return all
}

// CheckLease returns a retryable error if another broker may have taken over the shard. Call it
// after reading the shard's state and before responding. A shard with one copy needs no lease.
func (s *Shard) CheckLease() *code.Error { return nil }
