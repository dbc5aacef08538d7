// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"errors"
	"os"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestClusterHealsEachWipedBroker(t *testing.T) {
	wipe := func(broker string) func(*loaded) {
		return func(c *loaded) {
			c.Wipe(broker)
			c.Start(broker)
			c.awaitRepairs()
		}
	}
	underLoad(t, false, wipe("b1"), wipe("b2"), wipe("b3"))
}

func TestClusterChangesShapeUnderLoad(t *testing.T) {
	underLoad(t, false, setReplicas(1), replaceCacheLeader, setReplicas(3))
}

func TestClusterDrainsReplicatedShards(t *testing.T) {
	if testing.Short() {
		t.Skip("the runbook covers this without load")
	}
	underLoad(t, false, replaceCacheLeader)
}

// awaitRepairs waits until only a rebalance is left to do, and every shard has all its replicas.
func (c *loaded) awaitRepairs() {
	c.t.Helper()
	c.awaitMoves()
	c.await(local.Online)
}

// awaitMoves waits until no move is left, apart from those of a rebalance.
func (c *loaded) awaitMoves() {
	c.t.Helper()
	await.True(c.t, "the moves to end", func() bool {
		c.leadersMayEnd()
		moves, err := c.Control().Moves(c.t.Context())
		return err == nil && !slices.ContainsFunc(moves, func(m control.MoveDocument) bool { return m.Reason != control.MoveRebalance })
	})
}

func setReplicas(n int) func(*loaded) {
	return func(c *loaded) {
		for i, preset := range []string{control.PresetStream, control.PresetCache, control.PresetQueue} {
			l := c.logs[i]
			await.True(c.t, "the update of "+l.Name, func() bool {
				_, err := c.Control().Logs(preset).Update(c.t.Context(), l.Tenant, l.Namespace, l.Name, 0, control.LogPatch{Replicas: &n})
				return err == nil
			})
		}
		c.awaitRepairs()
		c.await(func(s control.ShardDocument) bool { return len(s.Replicas) == n })
	}
}

// replaceCacheLeader drains and removes a broker. The control plane restarts during the drain.
func replaceCacheLeader(c *loaded) {
	old, _ := c.roles()
	c.Add()
	await.True(c.t, "the drain to start", func() bool {
		_, err := c.Control().DrainNode(c.t.Context(), old)
		return err == nil
	})
	c.Kill(c.ControlPlanes()...)
	c.Start(c.ControlPlanes()...)
	c.awaitRepairs()
	for _, l := range c.logs {
		for shard := range uint32(l.Shards) {
			await.True(c.t, old+" to delete "+l.Name, func() bool {
				_, err := os.Stat(c.ShardDir(old, l, shard))
				return errors.Is(err, os.ErrNotExist)
			})
		}
	}
	c.Stop(old)
	await.True(c.t, "the removal", func() bool { return errors.Is(c.Control().RemoveNode(c.t.Context(), old), code.NotFound) })
}

func TestClusterRestartsFromLastCopy(t *testing.T) {
	t.Parallel()
	c := cluster.Start(t, cluster.Config{})
	conn := c.Connect()
	disk := c.Create(control.PresetStream, control.LogSpec{Name: "disk"})
	c.Create(control.PresetStream, control.LogSpec{Name: "memory", Storage: new(control.StorageMemory)})
	publish(t, conn.Publisher("disk"), "", "before")
	c.Converge(disk)

	for _, wiped := range [][]string{{"b1", "b2"}, c.Brokers()} {
		c.Wipe(wiped...)
		c.Start(wiped...)
		c.Await("memory", local.Online)
		if _, err := conn.Publisher("memory").Publish(within(t), record("", "served")); err != nil {
			t.Fatal(err)
		}
		c.Await("disk", func(s control.ShardDocument) bool { return s.State == control.ShardUnavailable })
		loses, want := "b3", []string{"before", "after"}
		if len(wiped) == 3 {
			loses, want = "all records", want[1:]
		}
		await.True(t, "a promotion that names "+loses, func() bool {
			p, _ := c.Control().PromoteShard(t.Context(), disk.Tenant, disk.Namespace, disk.Name, 0, control.PromoteRequest{Force: true})
			return strings.Contains(p.Loses, loses)
		})
		c.Await("disk", local.Online)
		publish(t, conn.Publisher("disk"), "", "after")
		if got := values(readAll(t, conn, "disk")); !slices.Equal(got, want) {
			t.Errorf("after wiping %v: got %q, want %q", wiped, got, want)
		}
		c.Converge(disk)
	}
}
