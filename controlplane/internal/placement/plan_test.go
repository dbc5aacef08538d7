// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// model is a cluster whose moves end in one step, in random order.
type model struct {
	Cluster
	rand  *rand.Rand
	racks int
}

func newModel(seed uint64, brokers, racks, shards, replicas int) *model {
	m := &model{rand: rand.New(rand.NewPCG(seed, 0)), racks: racks}
	m.Policy, m.Rebalance = Policy{HealAfter: time.Minute, RebalanceAfter: time.Second, MaxMoves: 1 + int(seed%8)}, true
	m.join(brokers)
	var nodes []Node
	for _, b := range m.Brokers {
		nodes = append(nodes, Node{ID: b.ID, Rack: b.Rack})
	}
	log := batch.LogID{byte(seed)}
	for i, set := range Place(nodes, log, shards, replicas) {
		m.Shards = append(m.Shards, Shard{
			Replicas: replicas,
			Log:      log, Shard: uint32(i), Leader: set[0], Replication: &brokerapi.Replication{Members: slices.Sorted(slices.Values(set))},
		})
	}
	return m
}

func (m *model) join(n int) {
	for range n {
		b := Broker{ID: fmt.Sprint(len(m.Brokers)), Up: true, For: time.Hour}
		if m.racks > 0 {
			b.Rack = fmt.Sprint("r", len(m.Brokers)%m.racks)
		}
		m.Brokers = append(m.Brokers, b)
	}
}

// settle runs moves until the planner asks for none, and returns their number.
func (m *model) settle(t *testing.T) (moves int) {
	t.Helper()
	for {
		result := Plan(m.Cluster)
		for _, g := range result.Start {
			r := g.Shard.Replication
			r.Move = &brokerapi.Move{From: r.Members, To: slices.Sorted(slices.Values(g.To)), Leader: g.Leader, Reason: g.Reason}
		}
		if moves += len(result.Start); moves > 10*len(m.Shards) {
			t.Fatalf("still moving after %d moves", moves)
		}
		var running []*Shard
		busy := map[string]int{}
		for i, s := range m.Shards {
			if r := s.Replication; r.Move != nil {
				running = append(running, &m.Shards[i])
				busy[s.Leader]++
				for _, b := range r.Move.To {
					if !r.Counts(b) {
						busy[b]++
					}
				}
			}
		}
		if len(running) == 0 {
			if !result.Balanced || len(result.Pending) > 0 {
				t.Fatalf("stopped with %+v", result)
			}
			return moves
		}
		if slices.Max(slices.Collect(maps.Values(busy))) > m.MaxMoves {
			t.Fatalf("moves per broker: %v, limit %d", busy, m.MaxMoves)
		}
		endMove(running[m.rand.IntN(len(running))])
	}
}

func endMove(s *Shard) {
	move := s.Replication.Move
	if s.Replication = (&brokerapi.Replication{Members: move.To}); move.Leader != "" {
		s.Leader = move.Leader
	} else if !slices.Contains(move.To, s.Leader) {
		s.Leader = move.To[0]
	}
}

// spread returns by how many copies and leaderships the brokers differ.
func (m *model) spread() (copies, leads int) {
	var c, l []int
	for _, b := range newPlanner(m.Cluster).brokers {
		if !b.Draining {
			c, l = append(c, b.copies), append(l, b.leads)
		}
	}
	return slices.Max(c) - slices.Min(c), slices.Max(l) - slices.Min(l)
}

func TestFourthBrokerJoins31Shards(t *testing.T) {
	const minimum = 31 * 3 / 4
	worst := 0
	for seed := range uint64(64) {
		m := newModel(seed, 3, 0, 31, 3)
		m.join(1)
		moves := m.settle(t)
		if copies, leads := m.spread(); moves > minimum*11/10 || copies > 1 || leads > 1 {
			t.Errorf("seed %d: after %d moves, copies differ by %d and leaders by %d", seed, moves, copies, leads)
		}
		worst = max(worst, moves)

		// A restart costs a broker its leaderships, and no more than those move back.
		lost := 0
		for i, s := range m.Shards {
			if s.Leader == "0" {
				m.Shards[i].Leader = s.Replication.Members[1+lost%2]
				lost++
			}
		}
		moves = m.settle(t)
		if _, leads := m.spread(); moves > lost+1 || leads > 1 {
			t.Errorf("seed %d: %d moves for %d leaderships, and leaders differ by %d", seed, moves, lost, leads)
		}
	}
	t.Logf("at most %d moves; the minimum is %d", worst, minimum)
}

func TestRandomChangesConverge(t *testing.T) {
	for seed := range uint64(100) {
		m := newModel(seed, 3+int(seed%3), int(seed%7), 10+int(seed%31), 1+2*int(seed%2))
		m.join(3 + m.rand.IntN(3))
		m.Brokers[0].Draining = true
		replicas := 1 + m.rand.IntN(5)
		for i := range m.Shards {
			s := &m.Shards[i]
			if s.Replicas = replicas; s.Leader != "1" && s.Replication.Counts("1") {
				s.Replication.Lost = []string{"1"}
			}
		}
		before := Plan(m.Cluster)
		slices.Reverse(m.Brokers)
		slices.Reverse(m.Shards)
		if !reflect.DeepEqual(before, Plan(m.Cluster)) {
			t.Fatalf("seed %d: the plan depends on the order of its input", seed)
		}
		m.settle(t)
		p := newPlanner(m.Cluster)
		racks := func(set []*broker) int {
			seen := map[int]bool{}
			for _, b := range set {
				seen[b.rack] = true
			}
			return len(seen)
		}
		for _, s := range p.shards {
			if len(s.intact) != replicas || s.Replication.Counts("0") || racks(s.intact) != min(replicas, racks(p.brokers[1:])) {
				t.Fatalf("seed %d: %d replicas in %d racks ended as %+v", seed, replicas, m.racks, s.Replication)
			}
		}
		if copies, leads := m.spread(); m.racks <= 1 && (copies > 1 || leads > 2) {
			t.Errorf("seed %d: copies differ by %d and leaders by %d", seed, copies, leads)
		}
	}
}

func TestRepairs(t *testing.T) {
	// The shard is on brokers 0, 1 and 2 of five, and 0 leads.
	for _, tc := range []struct {
		name                                          string
		lost, movingTo, down, absent, draining, unfit string
		wrongClock                                    string
		replicas                                      int
		want                                          string
	}{
		{name: "healthy"},
		{name: "briefly down", down: "2"},
		{name: "absent", absent: "2", want: "heal 013"},
		{name: "absent without a spare", absent: "234", want: "heal no other broker"},
		{name: "lost on a live broker", lost: "2", want: "heal 012"},
		{name: "lost on a dead broker", lost: "2", down: "2", want: "heal 013"},
		{name: "lost on a full disk", lost: "2", unfit: "2", want: "heal 013"},
		{name: "only unfit brokers", lost: "2", unfit: "234", want: "heal 012"},
		{name: "absent, and the spare's clock is wrong", absent: "24", wrongClock: "3", want: "heal 013"},
		{name: "drain, and the spare's clock is wrong", draining: "2", down: "4", wrongClock: "3", want: "drain 013"},
		{name: "one spare's clock is wrong", absent: "2", wrongClock: "3", want: "heal 014"},
		{name: "majority lost", lost: "12", want: "heal too many copies"},
		{name: "majority down", absent: "12", want: "heal no majority"},
		{name: "drain", draining: "03", want: "drain 124"},
		{name: "drain of a dead broker", draining: "2", down: "2", want: "drain 013"},
		{name: "drain without a spare", draining: "2", down: "34", want: "drain no other broker"},
		{name: "running move", movingTo: "013"},
		{name: "destination died", movingTo: "013", down: "3", draining: "2", want: "operator 014"},
		{name: "destination died and source may stay", movingTo: "013", down: "3", want: "operator 012"},
		{name: "shrink to the leader", replicas: 1, want: "replicas 0"},
		{name: "shrink to live brokers", replicas: 2, down: "1", want: "replicas 02"},
		{name: "grow as far as possible", replicas: 5, down: "3", want: "replicas 0124"},
	} {
		m := newModel(0, 3, 0, 1, 3)
		m.join(2)
		s := &m.Shards[0]
		m.Rebalance, s.Leader, s.Replication.Lost = false, "0", strings.Split(tc.lost, "")
		if tc.replicas > 0 {
			s.Replicas = tc.replicas
		}
		if tc.movingTo != "" {
			s.Replication.Move = &brokerapi.Move{To: strings.Split(tc.movingTo, ""), Reason: control.MoveOperator}
		}
		for i := range m.Brokers {
			b := &m.Brokers[i]
			in := func(list string) bool { return strings.Contains(list, b.ID) }
			b.Down, b.Draining, b.Unfit = in(tc.down+tc.absent), in(tc.draining), in(tc.unfit+tc.wrongClock)
			b.WrongClock = in(tc.wrongClock)
			if b.Up = !b.Down; in(tc.down) {
				b.For = retargetAfter
			}
		}
		result, got := Plan(m.Cluster), ""
		for _, g := range result.Start {
			got += g.Reason + " " + strings.Join(slices.Sorted(slices.Values(g.To)), "")
		}
		for _, g := range result.Pending {
			if got += g.Reason + " " + g.Waiting; tc.want != "" && strings.HasPrefix(got, tc.want) {
				got = tc.want
			}
		}
		if got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestRebalanceWaits(t *testing.T) {
	for name, change := range map[string]func(*model){
		"not due":     func(m *model) { m.Rebalance = false },
		"just joined": func(m *model) { m.Brokers[3].For = 0 },
		"restarting":  func(m *model) { m.Brokers[0] = Broker{ID: "0", Down: true} },
	} {
		m := newModel(0, 3, 0, 31, 3)
		m.join(1)
		change(m)
		if r := Plan(m.Cluster); len(r.Start) > 0 || r.Balanced {
			t.Errorf("%s: %d moves, balanced %v", name, len(r.Start), r.Balanced)
		}
	}
}

// BenchmarkPlan plans 100,000 shards with three replicas on 1,000 brokers in ten racks.
func BenchmarkPlan(b *testing.B) {
	base := newModel(7, 900, 10, 100_000, 3)
	base.join(100)
	for _, change := range []string{"join", "lose_rack", "five_replicas"} {
		b.Run(change, func(b *testing.B) {
			c := base.Cluster
			c.Brokers, c.Shards = slices.Clone(c.Brokers), slices.Clone(c.Shards)
			for i := 0; change == "lose_rack" && i < len(c.Brokers); i += base.racks {
				c.Brokers[i].Up, c.Brokers[i].Down = false, true
			}
			for i := 0; change == "five_replicas" && i < len(c.Shards); i++ {
				c.Shards[i].Replicas = 5
			}
			var r Result
			for b.Loop() {
				r = Plan(c)
			}
			b.ReportMetric(float64(len(r.Start)), "started")
			b.ReportMetric(float64(len(r.Pending)), "pending")
		})
	}
}

func TestDamagedShardDoesNotHoldUpOthers(t *testing.T) {
	m := newModel(0, 1, 0, 4, 1) // one move at a time
	m.join(3)
	for i := range 3 {
		m.Shards[i].Damaged = true
	}
	m.Shards[0].Replication.Move = &brokerapi.Move{From: []string{"0"}, To: []string{"1"}, Reason: control.MoveRebalance}
	if r := Plan(m.Cluster); len(r.Start) != 1 || r.Start[0].Shard.Shard != 3 || len(r.Pending) > 0 {
		t.Errorf("got %+v, want a move of the intact shard only", r)
	}
}
