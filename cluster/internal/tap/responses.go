// SPDX-License-Identifier: Apache-2.0

package tap

import (
	"context"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/batch"
)

func (r *relay) passResponse(ctx context.Context, f frame) error {
	if f.Corr == ownCorrelation {
		return nil
	}
	if shard, ok := shardOf(f); ok && isDelivery(f.Type) {
		reading := r.reading()
		point := Point{After: true, Kind: Deliver, Log: reading.log, Shard: int(shard)}
		decision := r.tap.intercept(Event{Point: point, Detail: describe(f), Upkeep: reading.processor})
		if decision.Drop {
			return errDropped
		}
		if decision.Until != nil {
			r.gate.hold(ctx, shard, decision.Until)
		}
		return r.gate.pass(f)
	}
	r.mu.Lock()
	req, isOperation := r.pending[f.Corr]
	r.mu.Unlock()
	if !isOperation || f.Type == wire.TypeWaiting {
		return r.gate.pass(r.tap.readRoutes(f))
	}
	// The request stays pending until its response is written; see [relay.refuseAsUnknown]. A client
	// does not use a correlation id again.
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.pending, f.Corr)
	}()
	if !succeeded(f) {
		return r.gate.pass(r.tap.readRoutes(f))
	}
	req.After = true
	req.Detail += describeResult(f)
	decision := r.tap.intercept(req.Event)
	switch {
	case decision.Drop:
		return errDropped
	case decision.Unknown || req.hideResponse:
		r.tap.noteUnknown(req)
		f = unknownOutcome(f.Corr, req.write)
	}
	return r.gate.pass(f)
}

func isDelivery(t wire.Type) bool {
	return t == wire.TypeDeliver || t == wire.TypeDeliverSlice || t == wire.TypeMessages
}

// succeeded reports whether a response shows that its operation has taken effect or has a result.
func succeeded(f frame) bool {
	var (
		settled wire.Settled
		outcome wire.CallOutcome
	)
	switch {
	case f.parse(&settled):
		return len(settled.Failed) == 0
	case f.parse(&outcome):
		return outcome.State != batch.CallPending
	}
	return f.Type != wire.TypeError && f.Type != wire.TypeOversized
}

// readRoutes notes the log that a frame describes, and returns the frame with the tap's address for the node's.
func (t *Tap) readRoutes(f frame) frame {
	var (
		info    wire.LogInfo
		routes  wire.Routes
		moves   wire.RouteChanges
		brokers wire.Brokers
		failure wire.Error
		changed wire.Frame
	)
	switch {
	case f.parse(&info):
		t.mu.Lock()
		t.logs[info.Log] = logInfo{
			name: ShortName(info.Name), cache: info.Keep == wire.KeepNewest,
			compactable: info.Keep != wire.KeepAll && info.Storage != wire.StorageMemory,
			defaultTTL:  time.Duration(info.DefaultTTL) * time.Microsecond,
		}
		t.mu.Unlock()
		for i := range info.Shards {
			t.redirect(&info.Shards[i].Address)
		}
		changed = &info
	case f.parse(&routes):
		for i := range routes.Shards {
			t.redirect(&routes.Shards[i].Address)
		}
		changed = &routes
	case f.parse(&moves):
		for i := range moves.Changes {
			t.redirect(&moves.Changes[i].Address)
		}
		changed = &moves
	case f.parse(&brokers):
		for i := range brokers.Addresses {
			t.redirect(&brokers.Addresses[i])
		}
		changed = &brokers
	case f.parse(&failure):
		t.redirect(&failure.Address)
		changed = &failure
	default:
		return f
	}
	return encode(f.Corr, changed)
}

// redirect replaces an address. An empty one means that there is no leader, and stays.
func (t *Tap) redirect(address *string) {
	if *address != "" && t.cfg.Address != "" {
		*address = t.cfg.Address
	}
}
