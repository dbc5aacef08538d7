// SPDX-License-Identifier: Apache-2.0

package placement

import (
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
)

// scene is a cluster of the brokers a to e, each with a disk of 100 bytes.
type scene struct{ Cluster }

func newScene() *scene {
	c := &scene{}
	c.Policy = Policy{HealAfter: time.Minute, RebalanceAfter: time.Second, MaxMoves: 8}
	for id := range strings.SplitSeq("abcde", "") {
		c.Brokers = append(c.Brokers, Broker{ID: id, Up: true, For: time.Hour, Free: 100, FreeKnown: true})
	}
	return c
}

func (c *scene) at(id string) *Broker { return &c.Brokers[id[0]-'a'] }

func (c *scene) kill(id string) { *c.at(id) = Broker{ID: id, Down: true, For: time.Hour} }

// fill lets another program take all free space, for longer than [Policy.HealAfter].
func (c *scene) fill(ids string) {
	for id := range strings.SplitSeq(ids, "") {
		b := c.at(id)
		b.Free, b.Unfit, b.FullFor = 0, true, time.Hour
	}
}

// add adds a log of one shard, which the first member leads.
func (c *scene) add(members string, bytes int64) *Shard {
	set := strings.Split(members, "")
	for _, id := range set {
		c.at(id).Free -= bytes
	}
	c.Shards = append(c.Shards, Shard{
		Replicas: len(set), Bytes: bytes,
		Log: batch.LogID{byte(len(c.Shards))}, Leader: set[0], Replication: &brokerapi.Replication{Members: set},
	})
	return &c.Shards[len(c.Shards)-1]
}

// ballast fills the disks of d and e with copies that stay.
func (c *scene) ballast(d, e int64) {
	c.add("d", d).Exempt = true
	c.add("e", e).Exempt = true
}

func moving(s *Shard, from, to, reason string) {
	s.Replication.Move = &brokerapi.Move{From: strings.Split(from, ""), To: strings.Split(to, ""), Reason: reason}
}

func describe(r Result) string {
	var parts []string
	for _, g := range r.Start {
		parts = append(parts, g.Reason+" "+strings.Join(slices.Sorted(slices.Values(g.To)), ""))
	}
	slices.Sort(parts)
	for _, g := range r.Pending {
		parts = append(parts, "waits: "+g.Waiting)
	}
	for _, id := range r.Filled {
		parts = append(parts, "filled "+id)
	}
	if len(r.Pending) == 0 && r.Shortage.Shards > 0 {
		parts = append(parts, "short")
	}
	return strings.Join(parts, ", ")
}

func TestRepairsCountBytes(t *testing.T) {
	const needs20 = "waits: a copy needs 20 B of disk space, and no broker has more than "
	// The shard s has 20 bytes on a, b and c.
	for _, tc := range []struct {
		name string
		d, e int64
		edit func(c *scene, s *Shard)
		want string
	}{
		{"heal up to the limit", 66, 65, func(c *scene, _ *Shard) { c.kill("c") }, "heal abe"},
		{"heal waits", 66, 70, func(c *scene, _ *Shard) { c.kill("c") }, needs20 + "19 B below --max-fill (85%)"},
		{"higher limit", 71, 70, func(c *scene, _ *Shard) { c.kill("c"); c.MaxFill = 90 }, "heal abe"},
		{"no fallback to an unfit broker", 66, 70, func(c *scene, _ *Shard) { c.kill("c"); c.at("d").Unfit = true }, needs20 + "19 B below --max-fill (85%)"},
		{"other programs' files block nothing", 0, 80, func(c *scene, _ *Shard) { c.kill("c"); c.at("d").Free = 24 }, "heal abd"},
		{"free space unknown", 99, 99, func(c *scene, _ *Shard) { c.kill("c"); c.at("e").FreeKnown = false }, "heal abe"},
		{"in memory", 99, 100, func(c *scene, s *Shard) { c.kill("c"); s.InMemory = true }, "heal abd"},
		{"free space trails a copy", 60, 80, func(c *scene, _ *Shard) { c.kill("c"); c.at("d").Arrived = 10 }, needs20 + "15 B below --max-fill (85%)"},
		{"rebuild in place", 0, 0, func(c *scene, s *Shard) { s.Replication.Lost = []string{"c"}; c.at("c").Free = 1 }, "heal abc"},
		{"lost member is kept", 70, 70, func(c *scene, s *Shard) { s.Replication.Lost = []string{"c"}; c.kill("c") }, needs20 + "15 B below --max-fill (85%)"},
		{"drain prefers space", 70, 65, func(c *scene, _ *Shard) { c.at("c").Draining = true }, "drain abe"},
		{"drain passes the limit", 80, 79, func(c *scene, _ *Shard) { c.at("c").Draining = true }, "drain abe"},
		{"drain of a dead broker", 81, 80, func(c *scene, _ *Shard) { c.kill("c"); c.at("c").Draining = true }, "heal abe"},
		{"drain waits", 81, 82, func(c *scene, _ *Shard) { c.at("c").Draining = true }, needs20 + "19 B above its reserve"},
		{"added replica passes the limit", 81, 80, func(_ *scene, s *Shard) { s.Replicas = 4 }, "replicas abce"},
		{"two copies on one volume", 35, 35, func(c *scene, s *Shard) {
			s.Replicas = 5
			c.at("d").Volume, c.at("d").Free = "v", 30
			c.at("e").Volume, c.at("e").Free = "v", 30
		}, "replicas abcd"},
		{
			"resting", 0, 80, func(c *scene, _ *Shard) { c.kill("c"); c.at("d").Resting = true },
			needs20 + "5 B below --max-fill (85%); d takes no copy for a while, because an earlier move filled its disk",
		},

		{"full member", 60, 70, func(c *scene, _ *Shard) { c.fill("c") }, "heal abd"},
		{"full for a moment", 0, 0, func(c *scene, _ *Shard) { c.fill("c"); c.at("c").FullFor = time.Second }, ""},
		{"full, and healing is off", 0, 0, func(c *scene, _ *Shard) { c.fill("c"); c.HealAfter = 0 }, ""},
		{"full member of a memory log", 0, 0, func(c *scene, s *Shard) { c.fill("c"); s.InMemory = true }, ""},
		{"full member is kept", 70, 70, func(c *scene, _ *Shard) { c.fill("c") }, needs20 + "15 B below --max-fill (85%)"},
		{"all members full", 60, 70, func(c *scene, _ *Shard) { c.fill("abc") }, "heal abd"},
		{"all brokers full", 0, 0, func(c *scene, _ *Shard) {
			c.Shards = c.Shards[2:] // without the ballast, which would wait too
			c.fill("abcde")
		}, needs20 + "0 B below --max-fill (85%)"},
		{"dead member goes before a full one", 60, 70, func(c *scene, _ *Shard) { c.kill("b"); c.fill("c") }, "heal acd"},
		{"full member goes before a draining one", 60, 90, func(c *scene, _ *Shard) { c.fill("b"); c.at("c").Draining = true }, "heal acd"},
		{"only copy on a full disk", 60, 70, func(c *scene, s *Shard) {
			s.Replicas, s.Replication = 1, nil
			c.fill("a")
		}, "heal b"},
		{"heal to a disk that was full", 60, 70, func(c *scene, _ *Shard) { c.kill("c"); c.at("d").RecentlyFull = true }, "heal abd"},

		{"running heal goes on", 60, 0, func(c *scene, s *Shard) { moving(s, "abc", "abd", "heal"); c.at("d").Free = 8 }, ""},
		{"running heal ends at the midpoint", 60, 0, func(c *scene, s *Shard) { moving(s, "abc", "abd", "heal"); c.at("d").Free = 6 }, "heal abc, filled d"},
		{"running drain goes on", 60, 0, func(c *scene, s *Shard) {
			moving(s, "abc", "abd", "drain")
			c.at("c").Draining = true
			c.at("d").Free = 1
		}, ""},
		{"operator's move goes on", 60, 0, func(c *scene, s *Shard) { moving(s, "abc", "abd", "operator"); c.at("d").Free = 1 }, ""},
		{"running drain ends on a full disk", 60, 0, func(c *scene, s *Shard) {
			moving(s, "abc", "abd", "drain")
			c.at("c").Draining, c.at("d").Free, c.MaxMoves = true, 0, 1
		}, "drain abc, filled d"},
		{"ended heal stays a heal", 60, 0, func(c *scene, s *Shard) {
			s.Replication.Members = []string{"a", "b"}
			moving(s, "abc", "abd", "heal")
			c.kill("c")
			c.at("d").Free = 0
		}, "heal abc, filled d"},
		{"ended heal waits", 70, 70, func(c *scene, s *Shard) {
			s.Replication.Members = []string{"a", "b"}
			moving(s, "abc", "abc", "heal")
			c.kill("c")
		}, "short"},
		{"ended heal resumes", 70, 60, func(c *scene, s *Shard) {
			s.Replication.Members = []string{"a", "b"}
			moving(s, "abc", "abc", "heal")
			c.kill("c")
		}, "heal abe"},
	} {
		c := newScene()
		c.ballast(tc.d, tc.e)
		tc.edit(c, c.add("abc", 20))
		if got := describe(Plan(c.Cluster)); got != tc.want {
			t.Errorf("%s: got %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestSmallHealsLeaveTheSpaceForALargeOne(t *testing.T) {
	// Broker c is lost, and only d fits the large copy.
	for name, edit := range map[string]func(*scene){
		"at once": func(*scene) {},
		"its leader is busy": func(c *scene) {
			c.MaxMoves = 1
			moving(c.add("ab", 0), "ab", "ab", "operator")
		},
		"free space trails a copy": func(c *scene) { c.at("d").Arrived = 10 },
	} {
		c := newScene()
		c.ballast(25, 80)
		for range 20 {
			c.add("bac", 1)
		}
		c.add("abc", 60)
		c.kill("c")
		edit(c)
		for _, g := range Plan(c.Cluster).Start {
			if g.Shard.Leader == "b" && slices.Contains(g.To, "d") {
				t.Errorf("%s: a small copy goes to d", name)
			}
		}
	}
}

func TestUnknownSizes(t *testing.T) {
	c := newScene()
	c.ballast(70, 100)
	c.add("abc", 0).Unmeasured = true
	c.add("abc", 0).Unmeasured = true
	c.kill("c")
	const oneAtATime = "waits: its size is unknown, and so is that of another copy to the disk of d"
	if got := describe(Plan(c.Cluster)); got != "heal abd, "+oneAtATime {
		t.Errorf("got %q, want one copy for the volume", got)
	}
	moving(&c.Shards[2], "abc", "abd", "heal")
	if got := describe(Plan(c.Cluster)); got != oneAtATime {
		t.Errorf("with a copy in flight: got %q", got)
	}

	sibling := c.add("ab", 16)
	sibling.Log, sibling.Shard = c.Shards[3].Log, 1
	if got := describe(Plan(c.Cluster)); !strings.HasPrefix(got, "waits: a copy needs 16 B") {
		t.Errorf("got %q, want the size of the log's largest shard", got)
	}
}

func TestFullVolumeGivesItsLargestCopiesThatFit(t *testing.T) {
	for name, tc := range map[string]struct {
		edit func(*scene)
		want []int64
	}{
		"fit":           {func(*scene) {}, []int64{25}},
		"unfit":         {func(c *scene) { c.at("a").Unfit = true }, []int64{25}},
		"not due":       {func(c *scene) { c.Rebalance = false }, nil},
		"at the limit":  {func(c *scene) { c.MaxFill = 95 }, nil},
		"just relieved": {func(c *scene) { c.at("a").Left = 20 }, nil},
	} {
		c := newScene()
		c.Brokers, c.Rebalance = c.Brokers[:2], true
		for _, bytes := range []int64{4, 25, 40, 26} {
			c.add("a", bytes)
		}
		for _, bytes := range []int64{10, 10, 10, 20} {
			c.add("b", bytes)
		}
		tc.edit(c)
		var got []int64
		for _, g := range Plan(c.Cluster).Start {
			if g.Shard.Leader == "a" {
				got = append(got, c.Shards[g.Shard.Log[0]].Bytes)
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: a gives %v, want %v", name, got, tc.want)
		}
	}
}

func TestReliefKeepsRacksEven(t *testing.T) {
	c := newScene()
	c.Brokers, c.Rebalance = c.Brokers[:3], true
	c.at("a").Rack, c.at("b").Rack, c.at("c").Rack = "x", "y", "y"
	c.add("ab", 20)
	c.add("a", 70).Exempt = true
	if r := Plan(c.Cluster); r.Relieves || !slices.Equal(r.Overfull, []string{"a"}) {
		t.Errorf("got %+v, want a to stay full", r)
	}
}

func TestLevellingWithoutSpaceIsBalanced(t *testing.T) {
	for ballast, want := range map[int64]string{65: "rebalance b", 66: ""} {
		c := newScene()
		c.Brokers, c.Rebalance = c.Brokers[:2], true
		for range 3 {
			c.add("a", 10)
		}
		c.add("b", ballast)
		if r := Plan(c.Cluster); describe(r) != want || r.Balanced != (want == "") {
			t.Errorf("b holds %d: got %q, balanced %v", ballast, describe(r), r.Balanced)
		}
		if c.at("b").Arrived = 1; Plan(c.Cluster).Balanced {
			t.Errorf("b holds %d: balanced before its free space has settled", ballast)
		}
	}
}

func TestPlaceAvoidsFullVolumesAfterRacks(t *testing.T) {
	nodes := []Node{{ID: "a", Rack: "x", Overfull: true}, {ID: "b", Rack: "x"}, {ID: "c", Rack: "y", Overfull: true}, {ID: "d", Rack: "z"}}
	for _, set := range Place(nodes, batch.LogID{1}, 8, 3) {
		if got := strings.Join(slices.Sorted(slices.Values(set)), ""); got != "bcd" {
			t.Errorf("got %v, want b, c and d", set)
		}
	}
}

func TestLeadersGatherInTheirRack(t *testing.T) {
	for seed := range uint64(40) {
		m := newModel(seed, 6, 3, 12+int(seed%13), 1+int(seed%3))
		for i := range m.Shards {
			m.Shards[i].LeaderRack = "r1"
		}
		m.join(int(seed % 4))
		m.settle(t)
		leads := map[string]int{}
		for _, s := range m.Shards {
			leads[s.Leader]++
		}
		for _, b := range m.Brokers {
			if (b.Rack == "r1") != (leads[b.ID] > 0) {
				t.Fatalf("seed %d: %s in %s leads %d shards", seed, b.ID, b.Rack, leads[b.ID])
			}
		}
	}
}
