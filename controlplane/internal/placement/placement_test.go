// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"margay.dev/wire/batch"
)

func TestPlacementProperties(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for round := range 200 {
		healthy, racks := 1+rng.IntN(20), 1+rng.IntN(5)
		replicas, shards := 1+rng.IntN(min(healthy, 5)), 1+rng.IntN(60)
		var nodes []Node
		index := map[string]int{}
		for i := range healthy + rng.IntN(3) {
			nodes = append(nodes, Node{
				ID: fmt.Sprint("b", i), Rack: fmt.Sprint(i % racks), Down: i == healthy, Unfit: i > healthy,
				Leads: rng.IntN(9), Copies: rng.IntN(30),
			})
			index[nodes[i].ID] = i
		}
		log := batch.LogID{byte(round)}
		sets, leads := Place(nodes, log, shards, replicas), make([]int, healthy)
		for _, set := range sets {
			members, spanned := map[string]bool{}, map[int]bool{}
			for _, m := range set {
				if members[m], spanned[index[m]%racks] = true, true; index[m] >= healthy {
					t.Fatalf("round %d: %v includes an unhealthy node", round, set)
				}
			}
			if len(members) != replicas || len(spanned) != min(replicas, racks) {
				t.Fatalf("round %d: %v with %d replicas and %d racks", round, set, replicas, racks)
			}
			leads[index[set[0]]]++
		}
		if slices.Max(leads)-slices.Min(leads) > 1 {
			t.Fatalf("round %d: leaders %v", round, leads)
		}
		if slices.Reverse(nodes); !reflect.DeepEqual(sets, Place(nodes, log, shards, replicas)) {
			t.Fatalf("round %d: the result depends on the order of the nodes", round)
		}
	}
}

func TestLoadStaysBalancedAcrossLogs(t *testing.T) {
	for _, tc := range []struct{ nodes, logs, shards int }{{7, 2000, 1}, {1000, 100, 1000}} {
		if testing.Short() && tc.nodes > 100 {
			continue
		}
		nodes, byID := make([]Node, tc.nodes), map[string]*Node{}
		for i := range nodes {
			nodes[i].ID = fmt.Sprint("b", i)
			byID[nodes[i].ID] = &nodes[i]
		}
		for i := range tc.logs {
			for _, set := range Place(nodes, batch.LogID{byte(i), byte(i >> 8)}, tc.shards, 3) {
				byID[set[0]].Leads++
				for _, m := range set {
					byID[m].Copies++
				}
			}
		}
		mean := tc.logs * tc.shards / tc.nodes
		for _, n := range nodes {
			if n.Leads < mean || n.Leads > mean+1 || n.Copies > 3*mean*112/100 {
				t.Fatalf("%+v: %+v, with a mean of %d leads", tc, n, mean)
			}
		}
	}
}

func TestDownNodeFollowsIfNeeded(t *testing.T) {
	for _, set := range Place([]Node{{ID: "a", Down: true}, {ID: "b"}, {ID: "c"}}, batch.LogID{1}, 6, 3) {
		if set[2] != "a" {
			t.Errorf("set %v", set)
		}
	}
}
