// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"slices"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

func TestEachLogStaysSpreadAfterRollingRestart(t *testing.T) {
	const logs, shards = 30, 6
	for seed := range uint64(8) {
		m := newModel(seed, 3, 0, 0, 3)
		nodes := []Node{{ID: "0"}, {ID: "1"}, {ID: "2"}}
		for i := range logs {
			log := batch.LogID{byte(seed), byte(i)}
			for shard, set := range Place(nodes, log, shards, 3) {
				m.Shards = append(m.Shards, Shard{
					Replicas: 3,
					Log:      log, Shard: uint32(shard), Leader: set[0], Replication: &brokerapi.Replication{Members: slices.Sorted(slices.Values(set))},
				})
			}
		}
		for _, restarted := range nodes {
			for i := range m.Shards {
				for s := &m.Shards[i]; s.Leader == restarted.ID; {
					s.Leader = nodes[m.rand.IntN(len(nodes))].ID
				}
			}
		}
		needed := 0
		for _, led := range m.leadsByLog() {
			for _, n := range led {
				needed += max(n-shards/len(nodes), 0)
			}
		}
		if moves := m.settle(t); moves > needed {
			t.Errorf("seed %d: %d moves, but %d suffice", seed, moves, needed)
		}
		for log, led := range m.leadsByLog() {
			if led["0"] != 2 || led["1"] != 2 || led["2"] != 2 {
				t.Fatalf("seed %d: the leaders of log %s are spread as %v", seed, log, led)
			}
		}
	}
}

// Logs whose shards do not divide evenly must still add up to even totals.
func TestSpreadLogsLeaveBrokersEven(t *testing.T) {
	for seed := range uint64(32) {
		m := newModel(seed, 3, 0, 60, 3)
		for i, log := 0, 0; i < len(m.Shards); i++ {
			if m.rand.IntN(3) == 0 {
				log++
			}
			m.Shards[i].Log[1], m.Shards[i].Leader = byte(log), "0"
		}
		m.settle(t)
		if _, leads := m.spread(); leads > 1 {
			t.Errorf("seed %d: leaders differ by %d", seed, leads)
		}
		for log, led := range m.leadsByLog() {
			if max(led["0"], led["1"], led["2"])-min(led["0"], led["1"], led["2"]) > 1 {
				t.Fatalf("seed %d: the leaders of log %s are spread as %v", seed, log, led)
			}
		}
	}
}

func (m *model) leadsByLog() map[batch.LogID]map[string]int {
	leads := map[batch.LogID]map[string]int{}
	for _, s := range m.Shards {
		if leads[s.Log] == nil {
			leads[s.Log] = map[string]int{}
		}
		leads[s.Log][s.Leader]++
	}
	return leads
}
