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

	full   map[string]bool // volumes on which another program takes all free space
	freed  map[string]bool // volumes from which a move has taken a copy
	healed []healedCopy
}

// healedCopy is a copy that a heal has sent to a volume.
type healedCopy struct {
	volume string
	bytes  int64
}

// newDiskModel returns a cluster whose volumes are 55 to 97% full, after one change.
func newDiskModel(seed uint64) *diskModel {
	m := &diskModel{
		model:    newModel(seed, 4+int(seed%5), int(seed%4), 12+int(seed%29), 3),
		volumeOf: map[string]string{}, brokersOf: map[string][]string{},
		size: map[string]int64{}, progress: map[uint32]int64{},
		full: map[string]bool{}, freed: map[string]bool{},
	}
	for i := range m.Shards {
		m.Shards[i].Bytes = 1000 << m.rand.IntN(6)
		if seed%2 == 1 && m.rand.IntN(8) == 0 {
			m.Shards[i].Bytes *= 30
		}
	}
	old, shared := len(m.Brokers), m.rand.IntN(4) == 0
	full := 0
	switch m.rand.IntN(4) {
	case 0:
		for i, b := range m.Brokers {
			if i == 0 || (m.racks == 3 && b.Rack == "r0") {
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
	case 2:
		full = 1 + m.rand.IntN(1+m.rand.IntN(old)) // mostly few, and at times all
		m.join(m.rand.IntN(3))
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
		if i < full {
			m.full[v] = true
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
		if m.full[v] {
			m.Brokers[i].Free, m.Brokers[i].Unfit, m.Brokers[i].FullFor = 0, true, m.HealAfter
		}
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
		if isNew && m.full[v] {
			t.Errorf("a %s sends a copy to the full disk of %s", g.Reason, to)
		}
		if isNew && g.Reason == control.MoveHeal {
			m.healed = append(m.healed, healedCopy{v, m.Shards[g.Shard.Shard].Bytes})
		}
	}
	for _, from := range r.Members {
		if !slices.Contains(g.To, from) {
			m.freed[m.volumeOf[from]] = true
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

// unwritable returns the number of a shard's members that are dead or full.
func (m *diskModel) unwritable(s Shard) (n int) {
	for _, id := range s.Replication.Members {
		if m.broker(id).Down || m.full[m.volumeOf[id]] {
			n++
		}
	}
	return n
}

// smallerHeals returns the bytes that heals of smaller shards have taken on a volume.
func (m *diskModel) smallerHeals(volume string, s Shard) (bytes int64) {
	for _, c := range m.healed {
		if c.volume == volume && c.bytes < s.Bytes {
			bytes += c.bytes
		}
	}
	return bytes
}

// checkWaiting checks that no shard keeps a dead, full or draining member although its copy has a
// place to go. With bySize, it also checks that no smaller heal has taken that place.
func (m *diskModel) checkWaiting(t *testing.T, pending []Goal, bySize bool) {
	for _, s := range m.Shards {
		draining := slices.ContainsFunc(s.Replication.Members, func(id string) bool { return m.broker(id).Draining })
		if !draining && m.unwritable(s) == 0 {
			continue
		}
		if !slices.ContainsFunc(pending, func(g Goal) bool { return g.Shard.Shard == s.Shard }) {
			t.Errorf("shard %d needs a repair, and none is pending", s.Shard)
		}
		limit := int64(85)
		if draining {
			limit = 100
		}
		live := slices.DeleteFunc(slices.Clone(s.Replication.Members), func(id string) bool { return m.broker(id).Down })
		for _, b := range m.Brokers {
			v := m.volumeOf[b.ID]
			if len(live) < 2 || !b.Up || b.Draining || m.full[v] || s.Replication.Counts(b.ID) {
				continue
			}
			// The copies of a dead neighbour are in the way too.
			spare := m.size[v]*limit/100 - m.used(v, true)
			switch {
			case s.Bytes < spare:
				t.Errorf("shard %d fits on %s, and waits", s.Shard, b.ID)
			case !bySize || m.freed[v]: // the space may not have existed when the smaller heals started
			case s.Bytes < spare+m.smallerHeals(v, s):
				t.Errorf("shard %d waits, because smaller heals have taken its place on %s", s.Shard, b.ID)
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
		// A shard that lacks more copies goes first, whatever its size.
		bySize := !slices.ContainsFunc(m.Shards, func(s Shard) bool { return m.unwritable(s) > 1 })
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
			// A rebalance stays due until a broker can take part in it.
			if !result.Balanced && slices.ContainsFunc(m.Brokers, func(b Broker) bool { return !b.Unfit }) {
				t.Errorf("stopped with %+v", result)
			}
			if !slices.ContainsFunc(m.Brokers, func(b Broker) bool { return b.Resting }) {
				m.checkWaiting(t, result.Pending, bySize)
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
