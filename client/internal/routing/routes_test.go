// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"slices"
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// offline returns a router that starts no connections.
func offline() *Router {
	r := &Router{hello: &wire.HelloOk{Features: wire.FeatureRouting}, logs: map[batch.LogID]*logRoutes{}, freeFollowers: func() {}}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.cancel()
	return r
}

func at(address string, generation uint64) wire.Route {
	return wire.Route{Address: address, Generation: generation}
}

func TestOnlyNewerRoutesMoveAShard(t *testing.T) {
	for name, tc := range map[string]struct {
		version uint64
		route   wire.Route
		moved   bool
	}{
		"election opens":                 {11, at("", 6), true},
		"new leader":                     {12, at("b", 6), true},
		"new leader after a restore":     {3, at("b", 6), true},
		"leader changes its address":     {11, at("a2", 5), true},
		"leader reopens the shard":       {11, at("a", 6), false},
		"late report of the election":    {9, at("", 5), false},
		"late report of the last leader": {99, at("b", 4), false},
	} {
		r := offline()
		r.Learn(&wire.LogInfo{MapVersion: 10, Shards: []wire.Route{at("a", 5)}})
		target, _ := r.Resolve(t.Context(), batch.LogID{}, 0)
		r.update("c", &wire.Routes{MapVersion: tc.version, Shards: []wire.Route{tc.route}})
		if target.Moved() != tc.moved {
			t.Errorf("%s: moved = %v", name, !tc.moved)
		}

		r = offline()
		r.Learn(&wire.LogInfo{MapVersion: 10, Shards: []wire.Route{at("a", 5), at("a", 5), at("a", 5)}})
		untouched, _ := r.Resolve(t.Context(), batch.LogID{}, 0)
		target, _ = r.Resolve(t.Context(), batch.LogID{}, 2)
		r.applyChanges("c", &wire.RouteChanges{MapVersion: tc.version, Changes: []wire.RouteChange{
			{Shard: 1, Address: tc.route.Address, Generation: tc.route.Generation},
			{Shard: 2, Address: tc.route.Address, Generation: tc.route.Generation},
		}})
		if target.Moved() != tc.moved || untouched.Moved() {
			t.Errorf("%s, as a change: moved = %v, and %v for another shard", name, target.Moved(), untouched.Moved())
		}
	}
}

func TestResolveGroupsShardsAndFollowsRedirects(t *testing.T) {
	r := offline()
	r.Learn(&wire.LogInfo{Shards: []wire.Route{at("", 2), at("a", 1), at("b", 1), at("a", 1)}})
	target, others := r.Resolve(t.Context(), batch.LogID{}, 0, 1, 2, 3)
	if target.Address != "a" || !slices.Equal(target.Shards, []uint32{1, 3}) || !slices.Equal(others, []uint32{0, 2}) {
		t.Fatalf("Resolve = %s %v, %v", target.Address, target.Shards, others)
	}
	target.Failed(code.New(code.NotLeader, "moved").At("b", 2).With(code.DetailShard, 3))
	if next, _ := r.Resolve(t.Context(), batch.LogID{}, 3); next.Address != "b" {
		t.Errorf("after the redirect, shard 3 is at %q", next.Address)
	}
	if err := target.Failed(code.Closed); err.Class != code.ClassRefused {
		t.Errorf("a lane closed by the move fails with %v", err)
	}
}
