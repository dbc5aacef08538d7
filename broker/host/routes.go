// SPDX-License-Identifier: Apache-2.0

package host

import (
	"context"
	"errors"

	"margay.dev/broker/internal/disk/diskspace"
	"margay.dev/router"
)

// routesOf builds a log's entry in the routing map.
func (h *Host) routesOf(l *catalogLog) *router.Log {
	r := &router.Log{ID: router.LogID(l.log.ID), Name: l.log.FullName(), Info: l.log, Shards: make([]router.Shard, l.log.Shards)}
	for i := range r.Shards {
		a := l.assignments[i]
		route := router.Shard{Leader: a.Leader, Address: h.catalog.addresses[a.Leader], Generation: a.Generation}
		switch s := h.entries[a.Ref()]; {
		case s == nil || !h.assigned(l, a):
		case s.member: // a local fault leads to an election, so clients are not told of it
			if s.status.Serving != nil && s.status.Generation == a.Generation {
				route.Handle = s.status.Serving
			}
		case s.status.Serving != nil:
			route.Handle = s.status.Serving
			route.Generation = s.status.Serving.View().Generation
		case s.damaged != nil:
			route.Fault = h.store.FaultText(s.damaged)
		case errors.Is(s.retry.Err, diskspace.ErrNoDescriptor):
			route.NoRoom = s.retry.Err.Error()
		}
		r.Shards[i] = route
	}
	return r
}

// WaitApplied waits until the routing map reflects at least this catalog version.
func (h *Host) WaitApplied(ctx context.Context, version uint64) error {
	for {
		h.health.mu.Lock()
		applied, moved := h.health.applied, h.health.moved
		h.health.mu.Unlock()
		if applied >= version {
			return nil
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
