// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"fmt"
	"reflect"
	"slices"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

// diskModel is a [model] whose shards have sizes, and whose copies are written in several steps.
type diskModel struct {
	*model
	volumeOf  map[string]string // the truth, by broker
	brokersOf map[string][]string
	size      map[string]int64 // by volume
	progress  map[uint32]int64 // quarters of the running move that are written, by shard
}

// newDiskModel returns a cluster whose volumes are 55 to 97% full, after one change.
func newDiskModel(seed uint64) *diskModel {
	m := &diskModel{
		model:    newModel(seed, 4+int(seed%5), int(seed%4), 12+int(seed%29), 3),
		volumeOf: map[string]string{}, brokersOf: map[string][]string{},
		size: map[string]int64{}, progress: map[uint32]int64{},
	}
	for i := range m.Shards {
		m.Shards[i].Bytes = 1000 << m.rand.IntN(6)
	}
	old, shared := len(m.Brokers), m.rand.IntN(4) == 0
	switch m.rand.IntN(3) {
	case 0:
		for i, b := range m.Brokers {
			if i == 0 || m.racks == 3 && b.Rack == "r0" {
				m.Brokers[i].Up, m.Brokers[i].Down = false, true
			}
		}
		for i, s := range m.Shards {
			for _, b := range m.Brokers {
				if m.broker(m.Shards[i].Leader).Down && b.Up && s.Replication.Counts(b.ID) {
					m.Shards[i].Leader = b.ID
				}
			}
		}
	case 1:
		m.Brokers[0].Draining = true
	default:
		m.join(1 + m.rand.IntN(2))
	}
	for i, b := range m.Brokers {
		m.volumeOf[b.ID] = b.ID
		if shared {
			m.volumeOf[b.ID] = fmt.Sprint(i / 2)
			m.Brokers[i].Volume = m.volumeOf[b.ID]
		}
		m.brokersOf[m.volumeOf[b.ID]] = append(m.brokersOf[m.volumeOf[b.ID]], b.ID)
	}
	for i, b := range m.Brokers {
		v := m.volumeOf[b.ID]
		m.size[v] = max(m.used(v, false)*100/(55+m.rand.Int64N(43)), 1000)
		if i >= old {
			m.size[v] += m.rand.Int64N(200_000)
		}
	}
	return m
}

func (m *diskModel) broker(id string) *Broker {
	return &m.Brokers[slices.IndexFunc(m.Brokers, func(b Broker) bool { return b.ID == id })]
}

// used returns the bytes on a volume: now, or at the peak if all copies in flight complete.
func (m *diskModel) used(volume string, atPeak bool) (bytes int64) {
	for _, s := range m.Shards {
		r := s.Replication
		for _, id := range m.brokersOf[volume] {
			switch {
			case r.Counts(id):
				bytes += s.Bytes
			case r.Move == nil || !slices.Contains(r.Move.To, id):
			case atPeak:
				bytes += s.Bytes
			default:
				bytes += s.Bytes * m.progress[s.Shard] / 4
			}
		}
	}
	return bytes
}

func (m *diskModel) plan() Result {
	for i, b := range m.Brokers {
		v := m.volumeOf[b.ID]
		m.Brokers[i].Free, m.Brokers[i].FreeKnown = m.size[v]-m.used(v, false), b.Up
	}
	return Plan(m.Cluster)
}

// start begins a move, and checks the promise for its destinations.
func (m *diskModel) start(t *testing.T, g Goal) {
	r, limit := g.Shard.Replication, int64(85)
	if g.Reason == control.MoveDrain {
		limit = 100
	}
	before := r.Move
	r.Move = &brokerapi.Move{From: r.Members, To: slices.Sorted(slices.Values(g.To)), Leader: g.Leader, Reason: g.Reason}
	m.progress[g.Shard.Shard] = 0
	if len(g.To) != 3 {
		t.Errorf("a move leaves shard %d with %v", g.Shard.Shard, g.To)
	}
	for _, to := range g.To {
		v := m.volumeOf[to]
		isNew := !r.Counts(to) && (before == nil || !slices.Contains(before.To, to))
		if used := m.used(v, true); isNew && used*100 > m.size[v]*limit {
			t.Errorf("a %s fills the volume of %s to %d%%", g.Reason, to, used*100/m.size[v])
		}
	}
}

// step advances one running move, and reports whether there was one.
func (m *diskModel) step() bool {
	var running []*Shard
	for i, s := range m.Shards {
		if s.Replication.Move != nil {
			running = append(running, &m.Shards[i])
		}
	}
	if len(running) == 0 {
		return false
	}
	s := running[m.rand.IntN(len(running))]
	if m.progress[s.Shard] += 1 + m.rand.Int64N(4); m.progress[s.Shard] > 4 {
		endMove(s)
	}
	return true
}

// checkWaiting checks that no waiting repair has a place to go.
func (m *diskModel) checkWaiting(t *testing.T, pending []Goal) {
	for _, g := range pending {
		s, limit := m.Shards[g.Shard.Shard], int64(85)
		if g.Reason == control.MoveDrain {
			limit = 100
		}
		live := slices.DeleteFunc(slices.Clone(s.Replication.Members), func(id string) bool { return m.broker(id).Down })
		for _, b := range m.Brokers {
			v := m.volumeOf[b.ID]
			// The copies of a dead neighbour are in the way too.
			if len(live) > 1 && b.Up && !b.Draining && !s.Replication.Counts(b.ID) && (m.used(v, true)+s.Bytes+1)*100 <= m.size[v]*limit {
				t.Errorf("shard %d fits on %s, and waits: %s", s.Shard, b.ID, g.Waiting)
			}
		}
	}
}

func TestMovesFillNoVolumeAndEnd(t *testing.T) {
	seeds := uint64(1000)
	if testing.Short() {
		seeds = 200
	}
	var moved, waited, relieved int
	for seed := range seeds {
		m := newDiskModel(seed)
		first := m.plan()
		reversed := m.Cluster
		reversed.Brokers, reversed.Shards = slices.Clone(m.Brokers), slices.Clone(m.Shards)
		slices.Reverse(reversed.Brokers)
		slices.Reverse(reversed.Shards)
		if !reflect.DeepEqual(first, Plan(reversed)) {
			t.Error("the plan depends on the order of its input")
		}
		if first.Relieves {
			relieved++
		}
		for moves := 0; !t.Failed(); {
			result := m.plan()
			for _, g := range result.Start {
				m.start(t, g)
			}
			for _, id := range result.Filled {
				m.broker(id).Resting = true
			}
			if moves += len(result.Start); moves > 4*len(m.Shards) {
				t.Errorf("still moving after %d moves", moves)
			}
			if m.step() {
				continue
			}
			if !result.Balanced {
				t.Errorf("stopped with %+v", result)
			}
			if !slices.ContainsFunc(m.Brokers, func(b Broker) bool { return b.Resting }) {
				m.checkWaiting(t, result.Pending)
			}
			moved += moves
			waited += result.Shortage.Shards
			break
		}
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	if moved == 0 || waited == 0 || relieved == 0 {
		t.Errorf("%d moves, %d waiting shards and %d reliefs: want some of each", moved, waited, relieved)
	}
}
