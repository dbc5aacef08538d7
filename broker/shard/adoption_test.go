// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func addedShard(t *testing.T, cfg Config) *groupRig {
	cfg.Added, cfg.KeepUnsettled, cfg.SharedIDs, cfg.Shard, cfg.Shards = true, true, true, 1, 2
	return newGroupRig(t, cfg)
}

func original(name string, id uint64) group.Original {
	return group.Original{ID: id, Name: name, Settings: batch.DefaultGroupSettings()}
}

func (r *groupRig) adopt(originals ...group.Original) {
	r.t.Helper()
	r.step(&Adopt{Groups: originals, To: "adopt"})
	if err := r.got["adopt"].Err; err != nil || r.c.View().Closed {
		r.t.Fatalf("the shard has not opened: %v", err)
	}
}

func TestClosedShardRefusesRequestsAndRemembersNone(t *testing.T) {
	r := addedShard(t, Config{Unmatched: UnmatchedDrop})
	pause := &GroupCommand{group.Command{ID: [16]byte{1}, Op: group.Pause, Name: "g", To: "x"}}
	one := func() batch.Batch { return r.build(batch.Record{}) }
	for name, ev := range map[string]Event{
		"push":          &Publish{Batch: one(), To: "x"},
		"call":          &Publish{Batch: one(), Call: &group.CallSettings{}, To: "x"},
		"kept batch":    &Publish{Batch: one(), Kept: batch.LogID{1}, To: "x"},
		"Kafka's batch": &Publish{Batch: one(), Epoch: Epoch{Family: 1}, Previous: 3, FromKafka: true, To: "x"},
		"staged batch":  &Publish{Batch: one(), Connection: 1, To: "x"},
		"last will":     &SetLast{ID: 1, Batch: one(), To: "x"},
		"join":          &JoinGroup{Group: "g", Consumer: native(group.Consumer{Credit: &unlimited{}}), To: "x"},
		"command":       pause,
		"query":         &Inspect{Look: func(*group.View) { t.Error("a query saw the groups") }, To: "x"},
	} {
		delete(r.got, "x")
		r.step(ev)
		if err := r.got["x"].Err; err == nil || err.Code != code.Opening || len(r.log) > 0 {
			t.Fatalf("%s: got %v and %d batches, want opening and none", name, err, len(r.log))
		}
	}
	r.adopt(original("g", 7))
	r.step(pause)
	if !r.info().Settings.Paused {
		t.Errorf("the repeated command has no effect: %v", r.got["x"].Err)
	}
}

func TestAdoptionCommitsOnAMajorityWhateverTheAck(t *testing.T) {
	r := addedShard(t, Config{Replicas: []string{"n", "b", "c"}, Rule: AckLeader})
	r.lagging = true
	r.step(&Adopt{To: "adopt"})
	if _, answered := r.got["adopt"]; answered || !r.c.View().Closed {
		t.Fatal("the shard has opened without a majority")
	}
	r.step(Quorum{Length: r.c.View().Length})
	if _, answered := r.got["adopt"]; !answered || r.c.View().Closed {
		t.Error("the shard stays closed")
	}
}

func TestFailedAdoptionIsRepeated(t *testing.T) {
	r := addedShard(t, Config{})
	var lost Effects
	r.c.Step(r.now, &Adopt{Groups: []group.Original{original("g", 6)}}, &lost)
	r.c.Step(r.now, WriteFailed{Err: code.New(code.StorageFull, "full")}, &lost)
	r.step(ReadOnly{Refusal: code.New(code.ReadOnly, "read-only")})
	r.adopt(original("g", 7))
	if id := r.info().ID; id != 7 {
		t.Errorf("the group has the id %d, want 7", id)
	}
}

func TestAdoptionHappensOnceAndSurvivesCheckpoints(t *testing.T) {
	r := addedShard(t, Config{})
	r.adopt(original("g", 7))
	r.command(group.Command{Op: group.Delete, Name: "g"})
	r.c.Roll(r.now, 0, &r.eff)
	r.perform()
	r.log = r.log[len(r.log)-1:]
	if r.open(); r.c.View().Closed {
		t.Fatal("the shard is closed again")
	}
	if r.adopt(original("g", 7)); r.c.View().Groups != 0 {
		t.Error("a late adoption has restored a deleted group")
	}
}

// A failover, a restore and a promotion each leave a prefix of the log.
func TestInterruptedAdoptionLeavesNoStaleGroup(t *testing.T) {
	first := addedShard(t, Config{})
	stale := []group.Original{original("g", 6)}
	for i := range 2500 {
		stale = append(stale, original(fmt.Sprint("deleted", i), uint64(100+i)))
	}
	first.adopt(stale...)
	kept := original("deleted0", 100)
	kept.Settings.Paused = true
	partial := 0
	for n := range first.log {
		r := addedShard(t, Config{})
		r.log = slices.Clone(first.log[:n])
		if r.open(); !r.c.View().Closed {
			t.Fatalf("the shard is open with %d of %d batches", n, len(first.log))
		}
		partial += min(r.c.View().Groups, 1)
		r.adopt(original("g", 7), kept)
		r.open()
		var other group.Info
		r.step(&Inspect{Look: func(v *group.View) { other, _ = v.Info(kept.Name) }})
		if groups, id := r.c.View().Groups, r.info().ID; groups != 2 || id != 7 || !other.Settings.Paused {
			t.Errorf("after %d batches: %d groups, the id %d, paused %t", n, groups, id, other.Settings.Paused)
		}
	}
	if partial == 0 {
		t.Error("no prefix had some of the groups")
	}
}

func TestRepairedShardAdoptsAgainAndKeepsItsProgress(t *testing.T) {
	r := addedShard(t, Config{})
	r.adopt(original("lost", 6))
	damaged := r.c.View().Length - 1
	r.create(nil)
	r.push(batch.Record{}, batch.Record{})
	r.settle(group.Ack, r.wantOffsets(r.join(), 0, 1)[0])

	salvage, v := NewSalvage(time.Hour), r.c.View()
	r.log = slices.Delete(r.log, int(damaged), int(damaged)+1)
	for _, b := range r.log {
		if err := salvage.Replay(b); err != nil {
			t.Fatal(err)
		}
	}
	r.log = append(r.log, salvage.Checkpoint(batch.Assigned{Sequence: v.Length, BaseOffset: v.NextOffset, Generation: 1, AppendTime: r.now})...)
	if r.open(); !r.c.View().Closed {
		t.Fatal("the shard is open without its adopted group")
	}
	r.adopt(original("lost", 6)) // a restore may have left shard 0 without the newer group
	var lost group.Info
	r.step(&Inspect{Look: func(v *group.View) { lost, _ = v.Info("lost") }})
	if g := r.info(); lost.ID != 6 || lost.Next != 0 || g.Next != 1 {
		t.Errorf("group %d continues at %d, want 6 at 0; the intact one at %d, want 1", lost.ID, lost.Next, g.Next)
	}
}

func TestRestoredShardAdoptsAfterItsSkip(t *testing.T) {
	r := addedShard(t, Config{SkipTo: 1000})
	r.step(Time{})
	r.adopt(original("g", 7))
	r.push(batch.Record{})
	r.wantOffsets(r.join(), 1000)
}

func TestAdoptionIgnoresTheLimitOnGroups(t *testing.T) {
	r := addedShard(t, Config{GroupLimits: group.Limits{Groups: 1}})
	if r.adopt(original("a", 1), original("b", 2)); r.c.View().Groups != 2 {
		t.Errorf("the shard has %d groups, want 2", r.c.View().Groups)
	}
}

func TestAdoptedTemporaryGroupWaitsForItsConsumers(t *testing.T) {
	r := addedShard(t, Config{})
	g := original("g", 7)
	g.Settings.DeleteAfter = new(uint64(time.Second.Microseconds()))
	r.adopt(g)
	began := r.now
	for r.c.View().Groups > 0 && r.now-began < (2*time.Minute).Microseconds() {
		r.now += (100 * time.Millisecond).Microseconds()
		r.step(Time{})
	}
	if lived := time.Duration(r.now-began) * time.Microsecond; lived < time.Minute || r.c.View().Groups > 0 {
		t.Errorf("after %v, %d groups remain; want a deletion soon after a minute", lived, r.c.View().Groups)
	}
}
