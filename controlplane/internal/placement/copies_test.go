// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"slices"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// create places a log as the coordinator does.
func (m *model) create(log batch.LogID, shards, replicas int) {
	var nodes []Node
	for _, b := range newPlanner(m.Cluster).brokers {
		nodes = append(nodes, Node{ID: b.ID, Rack: b.Rack, Leads: b.leads, Copies: b.copies})
	}
	for shard, set := range Place(nodes, log, shards, replicas) {
		m.Shards = append(m.Shards, Shard{
			Replicas: replicas,
			Log:      log, Shard: uint32(shard), Leader: set[0],
			Replication: &brokerapi.Replication{Members: slices.Sorted(slices.Values(set))},
		})
	}
}

// logSpread returns by how many copies of one log two brokers of a rack differ at most.
func (m *model) logSpread() (worst int) {
	copies := map[batch.LogID]map[string]int{}
	for _, s := range m.Shards {
		if copies[s.Log] == nil {
			copies[s.Log] = map[string]int{}
		}
		for _, member := range s.Replication.Members {
			copies[s.Log][member]++
		}
	}
	for _, held := range copies {
		for _, x := range m.Brokers {
			for _, y := range m.Brokers {
				if x.Rack == y.Rack && !x.Draining && !y.Draining {
					worst = max(worst, held[x.ID]-held[y.ID])
				}
			}
		}
	}
	return worst
}

func TestCopiesOfEachLogSpreadToNewBrokers(t *testing.T) {
	for seed := range uint64(32) {
		m := newModel(seed, 3, 0, 0, 3)
		for i := range 4 {
			m.create(batch.LogID{byte(seed), byte(i)}, 10, 3)
		}
		m.join(2)
		const copyMoves = 2 * 24 // what the new brokers must receive; the other moves are of leaders
		moves := m.settle(t)
		if _, leads := m.spread(); m.logSpread() > 0 || leads > 2 || moves > copyMoves*3/2 {
			t.Errorf("seed %d: after %d moves, a log's copies differ by %d and leaders by %d", seed, moves, m.logSpread(), leads)
		}
	}
}

func TestMixedLogsEndEvenAndStay(t *testing.T) {
	for seed := range uint64(48) {
		m := newModel(seed, 3+int(seed%3), int(seed%4), 0, 3)
		for i := range 12 {
			m.create(batch.LogID{byte(seed), byte(i)}, 1+m.rand.IntN(9), 1+2*m.rand.IntN(2))
		}
		m.join(1 + m.rand.IntN(4))
		m.settle(t)
		if copies, _ := m.spread(); m.logSpread() > 1 || (m.racks <= 1 && copies > 1) {
			t.Errorf("seed %d: a log's copies differ by %d, and all copies by %d", seed, m.logSpread(), copies)
		}
		if moves := m.settle(t); moves > 0 {
			t.Errorf("seed %d: a second rebalance made %d moves", seed, moves)
		}
	}
}

// Otherwise the rebalance after any restart would move many copies.
func TestCopiesOfANewLogAreSpread(t *testing.T) {
	for seed := range uint64(32) {
		m := newModel(seed, 6, 0, 0, 3)
		for i := range 8 {
			m.create(batch.LogID{byte(seed), byte(i)}, 20, 3)
		}
		if spread := m.logSpread(); spread > 2 {
			t.Errorf("seed %d: a new log's copies differ by %d", seed, spread)
		}
	}
}

func TestDrainKeepsCopiesOfEachLogSpread(t *testing.T) {
	for seed := range uint64(16) {
		m := newModel(seed, 6, 0, 0, 3)
		for i := range 8 {
			m.create(batch.LogID{byte(seed), byte(i)}, 20, 3)
		}
		m.Brokers[0].Draining, m.Rebalance, m.MaxMoves = true, false, len(m.Shards)
		for _, g := range Plan(m.Cluster).Start {
			g.Shard.Replication.Members = g.To
		}
		if spread := m.logSpread(); spread > 3 {
			t.Errorf("seed %d: a log's copies differ by %d", seed, spread)
		}
	}
}
