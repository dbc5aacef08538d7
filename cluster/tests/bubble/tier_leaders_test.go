// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire/control"
)

// mounts is three brokers with a tiered stream, whose mounts of the store fail separately.
type mounts struct {
	*tiered
	mount map[string]*faultfs.FS
	unset sync.Map // names of the brokers that start without tier.url
}

func startMounts(t *testing.T, b *Bubble, replicas int) *mounts {
	x := &mounts{tiered: &tiered{store: faultfs.Wrap(memfs.New(b.Rand("store")))}, mount: map[string]*faultfs.FS{}}
	must(0, x.store.MkdirAll(storeDir))(t)
	x.brokers = startBrokers(t, b, func(cfg *node.Config) {
		if _, unset := x.unset.Load(cfg.Cluster.Name); !unset {
			x.mount[cfg.Cluster.Name] = faultfs.Wrap(x.store)
			cfg.FS = withStore{cfg.FS, x.mount[cfg.Cluster.Name]}
			cfg.Tier = node.Tier{URL: "file://" + storeDir}
		}
	})
	must(x.api.ClaimTier(t.Context(), control.TierClaimRequest{}))(t)
	x.create(control.PresetStream, control.LogSpec{
		Tiered: new(true), Replicas: &replicas, SegmentBytes: new(int64(8 << 10)), LocalMaxBytes: new(int64(16 << 10)),
	})
	x.client = x.Connect()
	return x
}

func (x *mounts) fill() {
	p := x.client.Publisher("s")
	for i := range tieredRecords {
		publish(x.t, p, client.Record{Value: segmentedValue(i)})
	}
}

func (x *mounts) awaitUploads() {
	waitUntil(x.t, "the files are deleted", func() bool { return len(x.segmentFiles(x.leader())) <= 4 })
}

func (x *mounts) restartWithoutStore(name string) {
	x.unset.Store(name, true)
	x.nodes[name].Stop()
	x.nodes[name].Boot()
	x.awaitOnline()
}

func (x *mounts) awaitLeaderOtherThan(name string) {
	waitUntil(x.t, "another broker leads", func() bool { return !slices.Contains([]string{"", name}, x.shard().Leader) })
}

func readOnlyMount() *faultfs.Rule {
	return &faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: syscall.EROFS}
}

func TestLeaderThatCannotWriteToTheStoreHandsOver(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startMounts(t, b, 3)
		before, follower := x.shard(), x.follower()
		x.mount[before.Leader].Add(readOnlyMount())
		x.mount[follower].Add(readOnlyMount())
		x.fill()
		x.awaitLeaderOtherThan(before.Leader)
		if x.shard().Leader == follower {
			t.Fatal("the successor cannot write either")
		}
		x.awaitUploads()
		x.wantOffsets(0, 1, client.FromEarliest())
	})
}

func TestOnlyCopyLeavesABrokerWithoutTheStore(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startMounts(t, b, 1)
		x.fill()
		x.awaitUploads()
		holder := x.shard().Leader
		x.restartWithoutStore(holder)
		x.awaitLeaderOtherThan(holder)
		x.wantOffsets(0, 1, client.FromEarliest())
	})
}

// A hash orders equal candidates, so the broker that comes last would lose anyway.
func TestBrokerWithoutTheStoreIsNeverChosen(t *testing.T) {
	for member := range 3 {
		wantNeverChosen(t, member)
	}
}

func wantNeverChosen(t *testing.T, member int) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startMounts(t, b, 3)
		without := x.shard().Replicas[member]
		x.restartWithoutStore(without)
		for i, end := range []func(*Node){(*Node).Kill, (*Node).Kill, (*Node).Stop} {
			before, leader := x.shard(), x.leader()
			end(leader)
			x.awaitLeaderOtherThan(before.Leader)
			leader.Boot()
			x.awaitOnline()
			if after := x.shard(); after.Leader == without || after.Generation != before.Generation+1 {
				t.Fatalf("election %d: %s lacks the store, and the shard went from %+v to %+v", i, without, before, after)
			}
		}
		_, err := x.api.MoveShard(t.Context(), "default", "default", "s", 0, control.MoveRequest{Leader: without})
		if !strings.Contains(fmt.Sprint(err), "cannot use the store") {
			t.Errorf("an operator's move: %v", err)
		}
	})
}

func TestOutageOfTheWholeStoreMovesNoLeader(t *testing.T) {
	for name, fault := range map[string]*faultfs.Rule{"down": {Err: syscall.EIO}, "read-only": readOnlyMount()} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startMounts(t, b, 3)
				before := x.shard()
				for _, mount := range x.mount {
					mount.Add(&faultfs.Rule{Ops: fault.Ops, Err: fault.Err})
				}
				x.fill()
				time.Sleep(time.Minute)
				x.mount[x.follower()].Clear() // the leader notices the end later
				time.Sleep(5 * time.Second)
				for _, mount := range x.mount {
					mount.Clear()
				}
				time.Sleep(20 * time.Second)
				if after := x.shard(); after.Generation != before.Generation {
					t.Errorf("the shard went from %+v to %+v", before, after)
				}
				x.awaitUploads()
			})
		})
	}
}

// The control plane orders a handover to the broker that stays. If the replicas preferred the one with the
// store, they would elect it again without end.
func TestDrainOfTheLastBrokerWithTheStoreEnds(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startMounts(t, b, 1)
		before := x.shard()
		for _, name := range []string{"b1", "b2", "b3"} {
			if name != before.Leader {
				x.restartWithoutStore(name)
			}
		}
		must(x.api.DrainNode(t.Context(), before.Leader))(t)
		time.Sleep(15 * time.Second)
		if after := x.shard(); slices.Contains(after.Replicas, before.Leader) || after.Generation > before.Generation+3 {
			t.Errorf("the shard went from %+v to %+v", before, after)
		}
	})
}
