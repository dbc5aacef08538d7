// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestClusterSurvivesLeaderFaults(t *testing.T) {
	underLoad(t, false, killLeader, freezeLeader, isolateLeader, losePower, wipeLeader)
}

func TestClusterSurvivesEachFault(t *testing.T) {
	if testing.Short() {
		t.Skip("starts a cluster for each fault")
	}
	for name, fault := range map[string]func(*loaded){
		"killed": killLeader, "frozen": freezeLeader, "isolated": isolateLeader, "mute": muteLeader,
		"deaf": deafenLeader, "one_link": cutOneLink, "power": losePower, "wiped": wipeLeader,
		"damaged": damageFollower, "slow": slowFollower, "full": fillFollower, "stalled": stallLeader,
		"no_majority": loseMajority, "rolling": restartAll, "one_control_plane": killOneControlPlane,
		"cut_from_control_plane": cutFromControlPlane, "restarted_without_control_plane": restartWithoutControlPlane,
	} {
		t.Run(name, func(t *testing.T) { underLoad(t, false, fault) })
	}
	for name, fault := range map[string]func(*loaded){
		"postgres_down": killPostgres, "postgres_read_only": makePostgresReadOnly, "postgres_restored": restorePostgres,
	} {
		t.Run(name, func(t *testing.T) { underLoad(t, true, fault) })
	}
}

func TestClusterServesWithoutControlPlane(t *testing.T) {
	outage := 30 * time.Second
	if testing.Short() {
		outage = 6 * time.Second
	}
	underLoad(t, true, func(c *loaded) {
		c.Kill("cp1", "cp2", local.Postgres)
		c.unaffectedFor(outage)
		c.Start(local.Postgres, "cp1", "cp2")
		c.await(local.Online)
		c.unaffectedFor(time.Second)
	}, killLeader)
}

func killLeader(c *loaded) {
	leader, _ := c.roles()
	c.Kill(leader)
	c.servedWithout(leader)
	c.Start(leader)
}

func freezeLeader(c *loaded) {
	leader, _ := c.roles()
	c.Freeze(leader)
	c.servedWithout(leader)
	c.Resume(leader)
}

// isolateLeader leaves the leader reachable by clients only, so it cannot learn that it is deposed.
func isolateLeader(c *loaded) {
	leader, followers := c.roles()
	c.Partition(leader, append(followers, c.ControlPlanes()...)...)
	c.servedWithout(leader)
	c.Heal()
}

func muteLeader(c *loaded) {
	leader, followers := c.roles()
	c.Drop(leader, followers...)
	c.servedWithout(leader)
	c.Heal()
}

func deafenLeader(c *loaded) {
	leader, followers := c.roles()
	for _, other := range append(followers, c.ControlPlanes()...) {
		c.Drop(other, leader)
	}
	c.servedWithout(leader)
	c.Heal()
}

func cutOneLink(c *loaded) {
	leader, followers := c.roles()
	c.Partition(leader, followers[0])
	c.Await("k", func(s control.ShardDocument) bool { return slices.Contains(s.Lagging, followers[0]) })
	c.unaffectedFor(3 * time.Second)
	c.Heal()
}

func cutFromControlPlane(c *loaded) {
	leader, _ := c.roles()
	c.Partition(leader, c.ControlPlanes()...)
	c.unaffectedFor(8 * time.Second)
	c.Heal()
	if now, _ := c.roles(); now != leader {
		c.t.Errorf("leadership moved from %s to %s, though its followers could reach it", leader, now)
	}
}

// restartWithoutControlPlane leaves a broker that the catalog names as leader, and that cannot register.
func restartWithoutControlPlane(c *loaded) {
	leader, _ := c.roles()
	c.Partition(leader, c.ControlPlanes()...)
	c.Kill(leader)
	c.Start(leader)
	c.leadersMayEnd()
	c.serves("after the restart")
	c.Heal()
}

// losePower discards unflushed writes on all brokers, which a kill alone leaves in the page cache.
// Flushes stop returning, the shards are copied, the load continues, and the copies are put back.
func losePower(c *loaded) {
	brokers, saved := c.Brokers(), c.t.TempDir()
	shards := func(broker string) string { return filepath.Join(c.Process(broker).Data, "shards") }
	c.SetDisk(local.DiskStalled, brokers...)
	c.Freeze(brokers...)
	for _, b := range brokers {
		await.True(c.t, "a copy of "+b, func() bool { // a system call may still be completing
			to := filepath.Join(saved, b)
			return os.RemoveAll(to) == nil && os.CopyFS(to, os.DirFS(shards(b))) == nil
		})
	}
	c.Resume(brokers...)
	time.Sleep(500 * time.Millisecond) // the length of the fault
	c.leadersMayEnd()
	c.Kill(brokers...)
	for _, b := range brokers {
		c.must(errors.Join(os.RemoveAll(shards(b)), os.Rename(filepath.Join(saved, b), shards(b))))
	}
	c.SetDisk(local.DiskHealthy, brokers...)
	c.Start(brokers...)
}

// healed waits until a broker's loss has been recorded and its copies are rebuilt.
func healed(c *loaded, broker string) {
	await.True(c.t, "the loss on "+broker+" to be recorded", func() bool {
		events, _ := c.Control().Events(c.t.Context(), 0)
		return slices.ContainsFunc(events, func(e control.Event) bool { return e.Kind == control.EventLost })
	})
	c.progress("while " + broker + " heals")
	c.must(c.Settle(c.t.Context(), "events", "k", "jobs"))
}

// wipeLeader brings the leader back empty before its failure has been detected.
func wipeLeader(c *loaded) {
	leader, _ := c.roles()
	c.Wipe(leader)
	c.Start(leader)
	healed(c, leader)
}

// damageFollower corrupts the header of every segment on one broker.
func damageFollower(c *loaded) {
	_, followers := c.roles()
	victim := followers[0]
	c.Stop(victim)
	files, err := filepath.Glob(filepath.Join(c.Process(victim).Data, "shards", "*", "*", "*.seg"))
	c.must(err)
	for _, name := range files {
		change(c.t, name, func(b []byte) []byte {
			b[20] ^= 1
			return b
		})
	}
	c.Start(victim)
	healed(c, victim)
}

func slowFollower(c *loaded) { degradeFollower(c, local.DiskSlow) }
func fillFollower(c *loaded) { degradeFollower(c, local.DiskFull) }

// degradeFollower harms the disk of a broker that leads nothing. It must catch up afterwards.
func degradeFollower(c *loaded, disk local.Disk) {
	follower, _ := c.roles()
	killLeader(c)
	c.await(local.Online)
	c.SetDisk(disk, follower)
	for range 5 {
		c.progress("with a bad disk")
	}
	c.SetDisk(local.DiskHealthy, follower)
	c.await(local.Online)
	killLeader(c) // the follower is now needed for every write
}

func stallLeader(c *loaded) {
	leader, _ := c.roles()
	c.SetDisk(local.DiskStalled, leader)
	c.servedWithout(leader)
	c.SetDisk(local.DiskHealthy, leader)
}

func loseMajority(c *loaded) {
	_, followers := c.roles()
	cache := c.Connect().Cache("k")
	c.Kill(followers...)
	c.await(func(s control.ShardDocument) bool { return s.State == control.ShardUnavailable && s.Reason != "" })
	await.True(c.t, "reads to be refused", func() bool {
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		_, err := cache.Get(ctx, "never written")
		return err != nil && !errors.Is(err, client.ErrNotFound)
	})
	c.Start(followers[0])
	c.servedWithout(followers[1])
	c.Start(followers[1])
}

func restartAll(c *loaded) {
	for _, broker := range c.Brokers() {
		c.Stop(broker)
		c.servedWithout(broker)
		c.Start(broker)
		c.await(local.Online)
	}
}

func killOneControlPlane(c *loaded) {
	for _, instance := range c.ControlPlanes() {
		c.Kill(instance)
		killLeader(c)
		c.Start(instance)
		c.await(local.Online)
	}
}

// withoutCatalogWrites expects changes to be refused, and a failover to succeed and be shown.
func withoutCatalogWrites(c *loaded, harm, repair func()) {
	leader, _ := c.roles()
	harm()
	_, err := c.Control().CreateStream(within(c.t), control.DefaultTenant, control.DefaultNamespace, control.StreamSpec{Name: "new"})
	if !errors.Is(err, code.Unavailable) && !errors.Is(err, code.OutcomeUnknown) {
		c.t.Errorf("create: got %v, want unavailable", err)
	}
	c.unaffectedFor(3 * time.Second)
	c.Kill(leader)
	c.servedWithout(leader)
	repair()
	c.Start(leader)
	c.Create(control.PresetStream, control.LogSpec{Name: "new"})
}

func killPostgres(c *loaded) {
	withoutCatalogWrites(c, func() { c.Kill(local.Postgres) }, func() { c.Start(local.Postgres) })
}

func makePostgresReadOnly(c *loaded) {
	set := func(on bool) func() { return func() { c.must(c.Postgres().SetReadOnly(within(c.t), on)) } }
	withoutCatalogWrites(c, set(true), set(false))
}

// restorePostgres takes the catalog back to before two elections and the creation of a log.
func restorePostgres(c *loaded) {
	dump, err := c.Postgres().Dump(within(c.t))
	c.must(err)
	for range 2 {
		killLeader(c)
		c.await(local.Online)
	}
	later := c.Create(control.PresetStream, control.LogSpec{Name: "later"})
	publish(c.t, c.Connect().Publisher("later"), "", "kept")
	c.Converge(later)
	reached := c.Await("k", local.Online)[0].Generation
	c.must(c.Postgres().Restore(within(c.t), dump))
	c.progress("after the restore")
	c.Await("k", func(s control.ShardDocument) bool { return local.Online(s) && s.Generation >= reached })
	c.await(local.Online)
	killLeader(c)
	for _, broker := range c.Brokers() {
		if files, _ := filepath.Glob(filepath.Join(c.ShardDir(broker, later, 0), "*.seg")); len(files) == 0 {
			c.t.Errorf("%s deleted a log that the restored catalog does not know", broker)
		}
	}
}
