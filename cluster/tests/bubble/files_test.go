// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/client"
	"margay.dev/storage/inspect"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

var presets = []string{control.PresetStream, control.PresetCache, control.PresetQueue}

// write stores n keyed records, numbered from first, in the log "s".
func (x *brokers) write(preset string, first, n int) {
	if x.shared == nil {
		x.shared = x.Connect()
	}
	c := x.shared
	for i := first; i < first+n; i++ {
		key, value := fmt.Sprint("k", i), fmt.Appendf(nil, "%0100d", i)
		if preset == control.PresetCache {
			must(c.Cache("s").Put(x.t.Context(), key, value))(x.t)
		} else {
			must(c.Publisher("s").Publish(x.t.Context(), client.Record{Key: []byte(key), Value: value}))(x.t)
		}
	}
}

func (x *brokers) leadWith(name string) {
	if x.shard().Leader != name {
		must(x.api.MoveShard(x.t.Context(), "default", "default", "s", 0, control.MoveRequest{Leader: name}))(x.t)
	}
	waitUntil(x.t, name+" leads", func() bool { return x.shard().Leader == name })
	x.awaitOnline()
}

// files returns the paths of the files with a suffix at or below a path in the data directory.
func (n *Node) files(below, suffix string) (found []string) {
	name := path.Join(n.cfg.Dir, below)
	if info, err := n.disk.Stat(name); err == nil && !info.Dir && strings.HasSuffix(name, suffix) {
		return []string{name}
	}
	names, _ := n.disk.List(name)
	for _, name := range names {
		found = append(found, n.files(path.Join(below, name), suffix)...)
	}
	return found
}

// keysIn counts the distinct keys in a part of the data directory, as `margay log dump` reads it.
func (n *Node) keysIn(t *testing.T, below string) int {
	t.Helper()
	keys := map[string]bool{}
	dirs, _ := inspect.Find(n.disk, path.Join(n.cfg.Dir, below))
	for _, dir := range dirs {
		report, err := inspect.Read(n.disk, dir, inspect.Options{Visit: func(_ string, _ int64, b batch.Batch) error {
			var r batch.Record
			for records := b.Records(); !b.IsControl() && must(records.Next(&r))(t); {
				keys[string(r.Key)] = true
			}
			return nil
		}})
		if err != nil || !report.Sound {
			return -1
		}
	}
	return len(keys)
}

// snapshot returns a function that restores the files that are now in parts of the data directory.
func (n *Node) snapshot(t *testing.T, parts ...string) (restore func()) {
	t.Helper()
	saved := map[string][]byte{}
	for _, part := range parts {
		for _, name := range n.files(part, "") {
			saved[name] = must(vfs.ReadFile(n.disk, name, 1<<30))(t)
		}
	}
	return func() {
		for _, part := range parts {
			for _, name := range n.files(part, "") {
				must(0, n.disk.Remove(name))(t)
			}
		}
		for name, data := range saved {
			must(0, vfs.WriteFile(n.disk, name, data))(t)
		}
	}
}

var removals = map[string]func(segments []string) []string{
	"oldest": func(s []string) []string { return s[:1] },
	"middle": func(s []string) []string { return s[1:2] },
	"newest": func(s []string) []string { return s[len(s)-1:] },
	"all":    func(s []string) []string { return s },
}

func eachRemoval(t *testing.T, test func(t *testing.T, x *brokers, preset string, remove func(*Node))) {
	t.Helper()
	for _, preset := range presets {
		for name, pick := range removals {
			if testing.Short() && preset != control.PresetStream && name != "oldest" {
				continue
			}
			t.Run(preset+"/"+name, func(t *testing.T) {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					test(t, startBrokers(t, b), preset, func(n *Node) {
						n.Stop()
						for _, file := range pick(n.files("shards", ".seg")) {
							must(0, n.disk.Remove(file))(t)
						}
						n.Boot()
					})
				})
			})
		}
	}
}

func TestReplicaWithMissingSegmentIsRebuilt(t *testing.T) {
	eachRemoval(t, func(t *testing.T, x *brokers, preset string, remove func(*Node)) {
		t.Helper()
		x.create(preset, control.LogSpec{Shards: new(1), SegmentBytes: new(int64(4 << 10))})
		x.leadWith("b1")
		x.write(preset, 0, 60)
		remove(x.nodes["b2"])
		waitUntil(t, "b2 has every record again", func() bool { return x.nodes["b2"].keysIn(t, "shards") == 60 })
		x.awaitOnline()
		x.leadWith("b2")
		x.write(preset, 60, 1)
		time.Sleep(2 * time.Second)
		for name, n := range x.nodes {
			if got := n.keysIn(t, "shards"); got != 61 {
				t.Errorf("%s has %d of 61 records", name, got)
			}
		}
	})
}

func TestReplicaWithoutOldestSegmentDoesNotLead(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{SegmentBytes: new(int64(4 << 10))})
		x.leadWith("b1")
		x.write(control.PresetStream, 0, 60)
		b1, b2, b3 := x.nodes["b1"], x.nodes["b2"], x.nodes["b3"]
		b3.Stop()
		x.write(control.PresetStream, 60, 1) // so that only b2 can win without b1
		b2.Kill()
		b1.Kill()
		must(0, b2.disk.Remove(b2.files("shards", ".seg")[0]))(t)
		b2.Boot()
		b3.Boot()
		time.Sleep(10 * time.Second)
		b1.Boot()
		x.awaitOnline()
		x.write(control.PresetStream, 61, 1)
		for name, n := range x.nodes {
			waitUntil(t, name+" has every record", func() bool { return n.keysIn(t, "shards") == 62 })
		}
	})
}

func TestOnlyCopyWithMissingSegmentIsQuarantinedUntilRepaired(t *testing.T) {
	eachRemoval(t, func(t *testing.T, x *brokers, preset string, remove func(*Node)) {
		t.Helper()
		x.create(preset, control.LogSpec{Shards: new(1), Replicas: new(1), SegmentBytes: new(int64(4 << 10))})
		x.write(preset, 0, 60)
		n := x.leader()
		dir := path.Dir(n.files("shards", ".seg")[0])
		remove(n)
		waitUntil(t, "the shard is quarantined", func() bool { return strings.Contains(x.shard().Reason, "quarantined") })
		if len(n.files("shards", ".seg")) == 0 {
			return // nothing is left to repair
		}
		n.Stop()
		if must(inspect.Read(n.disk, dir, inspect.Options{}))(t).Sound {
			t.Error("verification finds no damage")
		}
		if losses := must(inspect.Repair(n.disk, dir, time.Now(), shard.NewSalvage(control.MaxDedupWindow)))(t).Losses; len(losses) != 1 {
			t.Errorf("the repair reports the losses %v", losses)
		}
		left := n.keysIn(t, "shards")
		n.Boot()
		x.awaitOnline()
		x.write(preset, 60, 1)
		if preset == control.PresetQueue {
			consumer := must(x.Connect().Queue("s").Consume(t.Context(), "g"))(t)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			got := 0
			for m, err := range consumer.Messages(ctx) {
				must(0, must(m, err)(t).Ack(ctx))(t)
				if got++; got > left {
					break
				}
			}
			consumer.Close()
		} else if ack := must(x.Connect().Publisher("s").Publish(t.Context(), keyRecord("k60", "v")))(t); ack.Offset <= 60 {
			t.Errorf("offset %d was reused", ack.Offset)
		}
		n.Stop()
		n.Boot()
		x.awaitOnline()
		if left <= 0 || (preset != control.PresetQueue && n.keysIn(t, "shards") != left+1) {
			t.Errorf("%d records remained after the repair, and there are now %d", left, n.keysIn(t, "shards"))
		}
	})
}

// rollBackB2 has b1 and b2 acknowledge ten records, and then stops both and restores parts of b2's
// data directory to their earlier state. It starts b2, and b3, which never had the records.
func rollBackB2(t *testing.T, x *brokers, preset string, spec control.LogSpec, parts ...string) {
	t.Helper()
	spec.Shards = new(1)
	x.create(preset, spec)
	x.leadWith("b1")
	x.write(preset, 0, 5)
	time.Sleep(time.Second)
	restore := x.nodes["b2"].snapshot(t, parts...)
	x.nodes["b3"].Stop()
	x.write(preset, 5, 10)
	x.nodes["b1"].Kill()
	x.nodes["b2"].Kill()
	restore()
	x.nodes["b2"].Boot()
	x.nodes["b3"].Boot()
}

func (x *brokers) hasEvent(kind string) bool {
	return slices.ContainsFunc(must(x.api.Events(x.t.Context(), 0))(x.t), func(e control.Event) bool { return e.Kind == kind && e.Generation > 0 })
}

func TestReplacedSegmentIsNoticedBeforeTheVote(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		rollBackB2(t, x, control.PresetStream, control.LogSpec{}, "shards")
		time.Sleep(10 * time.Second)
		if s := x.shard(); s.State != control.ShardUnavailable {
			t.Fatalf("the shard is served without its acknowledged records: %+v", s)
		}
		x.nodes["b1"].Boot()
		for name, n := range x.nodes {
			waitUntil(t, name+" has every record", func() bool { return n.keysIn(t, "shards") == 15 })
		}
	})
}

func TestRecordsMissedByAnElectionAreKept(t *testing.T) {
	for _, preset := range presets {
		t.Run(preset, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				rollBackB2(t, x, preset, control.LogSpec{}, "shards", "made")
				x.write(preset, 100, 1)
				b1 := x.nodes["b1"]
				b1.Boot()
				x.awaitOnline()
				if kept, left := b1.keysIn(t, "lost"), b1.keysIn(t, "shards"); kept != 10 || left != 6 {
					t.Fatalf("b1 has %d records in lost/ and %d in its log, want 10 and 6", kept, left)
				}
				waitUntil(t, "an event reports it", func() bool { return x.hasEvent("kept") })
				waitUntil(t, "the status shows it", func() bool {
					disk := must(x.api.Status(t.Context()))(t).Disk
					return disk.LostEntries == 1 && disk.LostBytes > 10*100
				})
			})
		})
	}
}

func TestRecordsMissedByAnElectionAreKeptThroughARebuild(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		rollBackB2(t, x, control.PresetStream, control.LogSpec{SegmentBytes: new(int64(4 << 10)), MaxBytes: new(int64(8 << 10))}, "shards", "made")
		x.write(control.PresetStream, 100, 150)
		time.Sleep(5 * time.Second) // retention passes the end of b1's log
		x.nodes["b1"].Boot()
		x.awaitOnline()
		if kept := x.nodes["b1"].keysIn(t, "lost"); kept != 10 {
			t.Fatalf("b1 has %d records in lost/, want 10", kept)
		}
	})
}

func TestFullLostDirectoryHoldsTheReplicaBack(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		rollBackB2(t, x, control.PresetStream, control.LogSpec{}, "shards", "made")
		x.write(control.PresetStream, 100, 1)
		b1 := x.nodes["b1"]
		earlier := path.Join(b1.cfg.Dir, "lost", "earlier.tail")
		must(0, b1.disk.MkdirAll(earlier))(t)
		b1.cfg.LostLimit = 64 << 10
		b1.Boot()
		waitUntil(t, "the status names the limit", func() bool {
			return strings.Contains(fmt.Sprint(must(x.api.Status(t.Context()))(t).Checks), "reached storage.lost_limit")
		})
		time.Sleep(5 * time.Second)
		if n := b1.keysIn(t, "shards"); n != 15 {
			t.Fatalf("b1 has %d of its 15 records", n)
		}
		must(0, b1.disk.Remove(earlier))(t)
		x.awaitOnline()
		if kept := b1.keysIn(t, "lost"); kept != 10 {
			t.Fatalf("b1 has %d records in lost/, want 10", kept)
		}
	})
}

func TestOrdinaryFailoverKeepsNothing(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.create(control.PresetStream, control.LogSpec{})
		p, old, generation := x.Connect().Publisher("s"), x.leader(), x.shard().Generation
		must(p.Publish(t.Context(), keyRecord("a", "v")))(t)
		x.isolateLeader()
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		defer cancel()
		if _, err := p.Publish(ctx, keyRecord("b", "v")); err == nil || old.keysIn(t, "shards") != 2 {
			t.Fatalf("the isolated leader has no uncommitted record: %v", err)
		}
		x.awaitLeaderAfter(generation)
		b.Network.Heal()
		x.awaitOnline()
		if kept := old.files("lost", ""); len(kept) > 0 {
			t.Errorf("an uncommitted tail was kept: %v", kept)
		}
	})
}
