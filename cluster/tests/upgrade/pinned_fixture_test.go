// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers the fixtures "pinned-*": clusters that max_format has kept below the newest format version,
// and clusters that were stopped in the middle of a change. At version 1, the control plane appoints the leaders.

const lostMember = "pinned-1-lost"

// fillPinned fills a released cluster whose brokers permit no higher format version.
func fillPinned(t *testing.T, format control.Format) filledCluster {
	t.Helper()
	needWriting(t)
	return fillCluster(t, format, fmt.Sprint("max_format=", format))
}

// interrupt stops the control plane first, so that it cannot finish the change in progress, and then the brokers.
func (f filledCluster) interrupt(frozen ...string) {
	f.Kill(f.ControlPlanes()...)
	f.Resume(frozen...)
	f.SetDisk(local.DiskHealthy, f.Brokers()...)
	f.Stop(f.Brokers()...)
}

func TestWriteFixturesOfPinnedClusters(t *testing.T) {
	for _, format := range []control.Format{control.FormatBase, control.FormatTransactions, control.FormatTiering} {
		kind := fmt.Sprint("pinned-", format)
		t.Run(kind, func(t *testing.T) {
			f := fillPinned(t, format)
			f.interrupt()
			f.keep(t, kind)
		})
	}
}

func TestWriteFixturesOfUnfinishedRise(t *testing.T) {
	needWriting(t)
	f := fillCluster(t, control.FormatBase)
	awaitFormat(t, f.Control(), control.FormatAutomatic)
	f.Freeze("b3") // it still counts as up, but cannot record the version
	ctx, cancel := context.WithCancel(t.Context())
	var raising sync.WaitGroup
	raising.Go(func() { _, _ = f.Control().RaiseFormat(ctx, control.FormatThrottles) }) // it must not finish
	await.Poll{Every: 20 * time.Millisecond}.True(t, "the rise to begin", func() bool {
		status, err := f.Control().Status(t.Context())
		return err == nil && status.Format.Next == control.FormatThrottles
	})
	cancel()
	raising.Wait()
	f.interrupt("b3")
	f.keep(t, "pinned-6-rising")
}

func TestWriteFixturesOfOpenElection(t *testing.T) {
	f := fillPinned(t, control.FormatBase)
	leader := f.Leader("versions", 0)
	f.SetDisk(local.DiskStalled, f.Brokers()...) // so that no replica can vote
	f.Freeze(leader)
	f.Await("versions", func(s control.ShardDocument) bool { return s.Leader == "" })
	f.interrupt(leader)
	f.keep(t, "pinned-1-election")
}

func TestWriteFixturesOfLearner(t *testing.T) {
	f := fillPinned(t, control.FormatBase)
	setReplicas := func(n int) {
		step{command: fmt.Sprintf("stream update versions --replicas %d --yes", n)}.run(t, *released, f.ContextFile(), "")
	}
	setReplicas(2)
	members := f.Await("versions", func(s control.ShardDocument) bool { return local.Online(s) && len(s.Replicas) == 2 })[0].Replicas
	must(t, f.Settle(within(t), "versions"))
	learner := slices.DeleteFunc(f.Brokers(), func(b string) bool { return slices.Contains(members, b) })[0]
	await.True(t, "the third copy to be deleted", func() bool {
		return !slices.ContainsFunc(savedAssignments(t, f.Cluster, members[0]), func(a control.Assignment) bool {
			return len(a.Replication.Retired) > 0
		})
	})
	f.SetDisk(local.DiskStalled, learner) // so that it copies nothing
	setReplicas(3)
	await.True(t, "a learner", func() bool {
		return slices.ContainsFunc(savedAssignments(t, f.Cluster, members[0]), func(a control.Assignment) bool {
			return a.Replication.Learner == learner
		})
	})
	f.interrupt()
	f.keep(t, "pinned-1-learner")
}

func TestWriteFixturesOfLostMember(t *testing.T) {
	f := fillPinned(t, control.FormatBase)
	f.Wipe("b3")
	f.Partition("b3", "b1", "b2") // so that it is not rebuilt
	f.Start("b3")
	f.Await("orders", func(s control.ShardDocument) bool { return slices.Contains(s.Lost, "b3") })
	f.interrupt()
	f.keep(t, lostMember)
}

func TestReleasedPinnedClusterOpens(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "pinned-*") {
		kind := filepath.Base(fixture)
		t.Run(fixtureName(fixture)+"/"+kind, func(t *testing.T) {
			t.Parallel()
			want := loadHeld(t, fixture)
			c := startClusterFixture(t, fixture, want)
			for _, log := range want.logs() {
				c.Await(log, func(s control.ShardDocument) bool { return local.Online(s) && len(s.Replicas) == 3 })
			}
			copiesHold(t, c, want, false)
			if kind != lostMember {
				noCopyWasLost(t, c.Context())
			}
		})
	}
}
