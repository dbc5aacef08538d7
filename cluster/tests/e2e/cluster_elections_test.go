// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestClusterElectsWithoutControlPlane(t *testing.T) {
	underLoad(t, true, failOverWithoutControlPlane, startColdWithoutControlPlane)
}

func TestRejoiningFollowerCausesNoElection(t *testing.T) {
	if testing.Short() {
		t.Skip("waits out three faults")
	}
	underLoad(t, false, rejoinFollower)
}

func TestReplacedBrokersCannotTakeOverAfterCatalogLoss(t *testing.T) {
	if testing.Short() {
		t.Skip("moves every shard twice")
	}
	underLoad(t, true, startReplacedBrokersFirst)
}

// serves waits for progress, and until no request from before is left on any shard.
func (c *loaded) serves(when string) {
	c.t.Helper()
	c.progress(when)
	for _, w := range []workload.Workload{c.stream, c.cache, c.queue} {
		c.must(w.Drain(within(c.t)))
	}
}

func (c *loaded) withoutControlPlane(f func()) {
	c.Kill("cp1", "cp2", local.Postgres)
	f()
	c.Start(local.Postgres, "cp1", "cp2")
	c.await(local.Online)
}

// failOverWithoutControlPlane kills each broker in turn, so every shard loses its leader.
func failOverWithoutControlPlane(c *loaded) {
	c.withoutControlPlane(func() {
		for _, broker := range c.Brokers() {
			c.leadersMayEnd()
			c.Kill(broker)
			c.serves("without " + broker)
			c.Start(broker)
		}
	})
	await.True(c.t, "the elections to be recorded", func() bool {
		events, _ := c.Control().Events(c.t.Context(), 0)
		return slices.ContainsFunc(events, func(e control.Event) bool { return e.Kind == control.EventElected && e.Generation > 1 })
	})
}

func startColdWithoutControlPlane(c *loaded) {
	c.Create(control.PresetStream, control.LogSpec{Name: "single", Replicas: new(1)})
	conn := c.Connect()
	publish(c.t, conn.Publisher("single"), "", "before")
	c.serves("after creating a log")
	c.withoutControlPlane(func() {
		c.Kill(c.Brokers()...)
		c.Start(c.Brokers()...)
		c.serves("after the cold start")
		publish(c.t, conn.Publisher("single"), "", "after")
		if got := values(readAll(c.t, conn, "single")); !slices.Equal(got, []string{"before", "after"}) {
			c.t.Errorf("the log with one copy holds %q", got)
		}
	})
}

// rejoinFollower keeps a follower of the cache away for long enough that it seeks a new leader.
func rejoinFollower(c *loaded) {
	before := c.Await("k", local.Online)[0]
	leader, followers := c.roles()
	away := followers[0]
	for _, fault := range []struct{ begin, end func() }{
		{func() { c.Partition(away, leader, followers[1]) }, c.Heal},
		{func() { c.Freeze(away) }, func() { c.Resume(away) }},
		{func() { c.Kill(away) }, func() { c.Start(away) }},
	} {
		c.leadersMayEnd() // it leads shards of the other logs
		fault.begin()
		c.servedWithout(away)
		time.Sleep(3 * time.Second) // the length of the fault
		fault.end()
		c.await(local.Online)
		c.serves("after " + away + " rejoined")
	}
	if after := c.Await("k", local.Online)[0]; after.Generation != before.Generation {
		c.t.Errorf("%s led generation %d, and now %s leads %d", before.Leader, before.Generation, after.Leader, after.Generation)
	}
}

// startReplacedBrokersFirst replaces b1 and b2 while neither follows the catalog, and then loses it.
// Their saved catalogs rebuild one in which they are a majority of every shard.
func startReplacedBrokersFirst(c *loaded) {
	c.Add()
	c.Add()
	for _, l := range c.logs {
		c.Await(l.Name, func(s control.ShardDocument) bool {
			c.leadersMayEnd()
			// This is refused while the shard is moving.
			_, _ = c.Control().MoveShard(c.t.Context(), l.Tenant, l.Namespace, l.Name, s.Shard, control.MoveRequest{Leader: "b3"})
			return s.Leader == "b3"
		})
	}
	c.awaitRepairs()
	c.Partition("b2", c.ControlPlanes()...)
	for _, old := range []string{"b1", "b2"} {
		c.Kill(old)
		_, err := c.Control().DrainNode(within(c.t), old)
		c.must(err)
		// An overloaded b3 may hand shards to b2, and the control plane cannot see those as online.
		c.awaitMoves()
		c.await(func(s control.ShardDocument) bool { return !slices.Contains(s.Replicas, old) })
	}
	c.await(local.Online)
	c.serves("on the new replicas")

	c.leadersMayEnd()
	c.Kill("b3", "b4", "b5", "cp1", "cp2")
	c.Heal()
	c.Wipe(local.Postgres)
	c.Start(local.Postgres, "cp1", "cp2")
	c.Start("b1", "b2")
	time.Sleep(5 * time.Second) // the length of the fault, in which they could elect a leader
	c.leadersMayEnd()
	c.Start("b3", "b4", "b5")
	c.await(func(s control.ShardDocument) bool {
		return local.Online(s) && slices.Equal(s.Replicas, []string{"b3", "b4", "b5"})
	})
}
