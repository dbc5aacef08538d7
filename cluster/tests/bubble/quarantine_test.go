// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/storage"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/control"
)

func (n *Node) shardDirs(t *testing.T) []string {
	t.Helper()
	return must(inspect.Find(n.disk, path.Join(n.cfg.Dir, "shards")))(t)
}

// loseJournal leaves a stopped broker's shards as a start without its journal would.
func (n *Node) loseJournal(t *testing.T) {
	t.Helper()
	for _, dir := range n.shardDirs(t) {
		must(0, vfs.WriteFile(n.disk, path.Join(dir, storage.JournalLostName), nil))(t)
	}
}

// repair runs `margay log repair` on a stopped broker.
func (n *Node) repair(t *testing.T) {
	t.Helper()
	for _, dir := range n.shardDirs(t) {
		must(inspect.Repair(n.disk, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t)
	}
}

func (x *brokers) awaitThreeCopies() {
	x.t.Helper()
	time.Sleep(2 * time.Second) // for the next heartbeats
	waitUntil(x.t, "every shard has three copies", func() bool {
		return !slices.ContainsFunc(must(x.api.Shards(x.t.Context(), "default", "default", "s"))(x.t), func(s control.ShardDocument) bool {
			return s.State != control.ShardOnline || len(s.Replicas) != 3
		})
	})
}

func TestQuarantinedBrokerLargerThanTheLostLimitHealsByItself(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Shards: new(4), SegmentBytes: new(int64(4 << 10))})
		x.write(control.PresetStream, 0, 120)
		b2 := x.nodes["b2"]
		b2.Stop()
		b2.loseJournal(t)
		b2.cfg.LostLimit = 64 << 10
		b2.Boot()
		waitUntil(t, "b2 has every record again", func() bool { return b2.keysIn(t, "shards") == 120 })
		x.awaitThreeCopies()
		waitUntil(t, "the old copies are gone", func() bool { return len(b2.files("lost", "")) == 0 })
		waitUntil(t, "the status is healthy", func() bool { return must(x.api.Status(t.Context()))(t).Verdict == "healthy" })
	})
}

func TestLargeAbandonedCopyKeepsWhatThePromotionLost(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{SegmentBytes: new(int64(4 << 10))})
		x.leadWith("b1")
		x.write(control.PresetStream, 0, 60)
		b1, b2, b3 := x.nodes["b1"], x.nodes["b2"], x.nodes["b3"]
		time.Sleep(time.Second)
		b3.Stop()
		x.write(control.PresetStream, 60, 30)
		before := b1.files("shards", ".seg")
		b1.Stop()
		b2.Stop()
		b3.Boot()
		x.promote()
		x.write(control.PresetStream, 100, 60) // the new log passes the end of the old one
		b1.cfg.LostLimit = 64 << 10
		b1.Boot()
		b2.Boot()
		x.awaitThreeCopies()
		time.Sleep(5 * time.Second)
		var kept strings.Builder
		segments := b1.files("lost", ".seg")
		for _, name := range segments {
			kept.Write(must(vfs.ReadFile(b1.disk, name, 1<<20))(t))
		}
		for i := 60; i < 90; i++ {
			if !strings.Contains(kept.String(), fmt.Sprintf("%0100d", i)) {
				t.Fatalf("record %d is not in lost/", i)
			}
		}
		if len(segments) >= len(before) {
			t.Errorf("all %d segments are kept, although the log has the older ones", len(segments))
		}
	})
}

func (x *brokers) promote() {
	x.t.Helper()
	waitUntil(x.t, "the promotion is accepted", func() bool {
		_, err := x.api.PromoteShard(x.t.Context(), "default", "default", "s", 0, control.PromoteRequest{Force: true})
		return err == nil
	})
}

// wantSameOnEveryBroker restarts all brokers, and checks that each has the same keys and can lead.
func (x *brokers) wantSameOnEveryBroker(preset string, keys int) {
	x.t.Helper()
	names := []string{"b1", "b2", "b3"}
	for _, name := range names {
		x.nodes[name].Stop()
	}
	for _, name := range names {
		if got := x.nodes[name].keysIn(x.t, "shards"); got != keys {
			x.t.Fatalf("%s has %d of %d keys", name, got, keys)
		}
		x.nodes[name].Boot()
	}
	x.awaitThreeCopies()
	for _, name := range names {
		x.leadWith(name)
		if preset == control.PresetCache {
			must(x.Connect().Cache("s").Get(soon(x.t), "k1000"))(x.t)
			continue
		}
		s := must(x.Connect().Subscribe(x.t.Context(), "s", client.FromEarliest(), client.UntilMark()))(x.t)
		got := 0
		for record, err := range s.Records(soon(x.t)) {
			must(record, err)(x.t)
			got++
		}
		if s.Close(); got != keys {
			x.t.Fatalf("%s serves %d of %d records", name, got, keys)
		}
	}
	for _, name := range names {
		if rebuilt := x.nodes[name].files("lost", "gaps.json"); len(rebuilt) > 0 {
			x.t.Errorf("%s has set aside a copy with the gap: %v", name, rebuilt)
		}
	}
}

func TestRepairedLogIsReplicated(t *testing.T) {
	damages := map[string]func(*brokers, *Node){
		"journal":        func(x *brokers, n *Node) { n.loseJournal(x.t) },
		"oldest segment": func(x *brokers, n *Node) { must(0, n.disk.Remove(x.segmentFiles(n)[0]))(x.t) },
		"middle segment": func(x *brokers, n *Node) { must(0, n.disk.Remove(x.segmentFiles(n)[1]))(x.t) },
		"salvaged batch": func(x *brokers, n *Node) { x.flipBit(n, 1, "record") },
	}
	for name, damage := range damages {
		for _, preset := range []string{control.PresetStream, control.PresetCache} {
			if testing.Short() && preset != control.PresetStream && name != "salvaged batch" {
				continue
			}
			t.Run(preset+"/"+name, func(t *testing.T) {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					x := startBrokers(t, b)
					x.create(preset, control.LogSpec{Shards: new(1), Replicas: new(1), SegmentBytes: new(int64(4 << 10))})
					x.write(preset, 0, 60)
					n := x.leader()
					n.Stop()
					damage(x, n)
					n.repair(t)
					left := n.keysIn(t, "shards")
					n.Boot()
					x.awaitOnline()
					must(x.api.Logs(preset).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{Replicas: new(3)}))(t)
					x.awaitThreeCopies()
					x.write(preset, 1000, 1)
					time.Sleep(time.Second)
					x.wantSameOnEveryBroker(preset, left+1)
				})
			})
		}
	}
}

func TestSegmentBeforeASharedGapIsFetchedAgain(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		x.write(control.PresetStream, 0, 10)
		n := x.leader()
		n.Stop()
		n.loseJournal(t)
		n.repair(t)
		n.Boot()
		x.awaitOnline()
		must(x.api.Logs(control.PresetStream).Update(t.Context(), "default", "default", "s", 0, control.LogPatch{Replicas: new(3)}))(t)
		x.awaitThreeCopies()
		n.Stop()
		x.flipBit(n, 0, "last batch")
		n.Boot()
		waitUntil(t, "the segment is intact", func() bool { return n.keysIn(t, "shards") == 10 })
		x.awaitThreeCopies()
		if kept := n.files("lost", ""); len(kept) > 0 {
			t.Errorf("the whole copy was replaced: %v", kept)
		}
	})
}

// These are the runbook's steps, and the same with the promotion first.
func TestShardWhoseCopiesAreAllQuarantinedReturnsToThree(t *testing.T) {
	for _, promoteFirst := range []bool{false, true} {
		t.Run(fmt.Sprint("promote first ", promoteFirst), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.create(control.PresetStream, control.LogSpec{})
				x.write(control.PresetStream, 0, 20)
				time.Sleep(time.Second)
				for _, n := range x.nodes {
					n.Stop()
					n.loseJournal(t)
				}
				for _, n := range x.nodes {
					n.Boot()
				}
				waitUntil(t, "all copies are lost", func() bool { return len(x.shard().Lost) == 3 })
				chosen := x.nodes["b2"]
				if promoteFirst {
					x.promote()
					chosen = x.nodes[x.shard().Replicas[0]]
				}
				chosen.Stop()
				chosen.repair(t)
				chosen.Boot()
				if !promoteFirst {
					time.Sleep(2 * time.Second)
					x.promote()
				}
				x.awaitThreeCopies()
				x.write(control.PresetStream, 1000, 1)
				time.Sleep(time.Second)
				x.wantSameOnEveryBroker(control.PresetStream, 21)
			})
		})
	}
}

// A repair of one of several copies deletes batches that the copy may have confirmed.
func TestRepairedMemberIsRebuilt(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{})
		x.write(control.PresetStream, 0, 20)
		b2 := x.nodes["b2"]
		b2.Stop()
		b2.loseJournal(t)
		b2.repair(t)
		b2.Boot()
		waitUntil(t, "the repaired copy is set aside", func() bool { return len(b2.files("lost", "gaps.json")) == 1 })
		x.awaitThreeCopies()
		if gaps := b2.files("shards", "gaps.json"); len(gaps) > 0 || b2.keysIn(t, "shards") != 20 {
			t.Errorf("b2 has %d of 20 records, and the gaps %v", b2.keysIn(t, "shards"), gaps)
		}
	})
}
