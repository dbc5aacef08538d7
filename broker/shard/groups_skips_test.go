// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

const restoredSkip = 1_000_000_000

// restoredQueue has the messages 0, 1 and restoredSkip in the group "g", which has no consumer.
func restoredQueue(t *testing.T) *groupRig {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{})
	r.cfg.SkipTo = restoredSkip
	r.open()
	r.push(batch.Record{})
	return r
}

func TestSkipIsNoBacklog(t *testing.T) {
	r := restoredQueue(t)
	for range 2 {
		var listed []uint64
		var count uint64
		r.step(&Inspect{Look: func(v *group.View) {
			standings, _, _ := v.Standings("g", 0, group.StatesOf(group.StateReady), 10)
			for _, s := range standings {
				listed = append(listed, s.Offset)
			}
			count = v.CountBelow(restoredSkip + 1)
		}})
		if ready := r.info().Ready; ready != 3 || r.c.Depth() != 3 || count != 3 || !slices.Equal(listed, []uint64{0, 1, restoredSkip}) {
			t.Fatalf("%d ready, depth %d, %d to purge, and the listing %v", ready, r.c.Depth(), count, listed)
		}
		r.c.Roll(r.now, 0, &r.eff)
		r.perform()
		r.open()
	}
	r.command(group.Command{Op: group.Cancel, Name: "g", Offsets: []uint64{0, 1}})
	if next := r.info().Next; next != restoredSkip {
		t.Errorf("the oldest message is %d", next)
	}
	r.step(&GroupCommand{group.Command{ID: [16]byte{99}, Op: group.Cancel, Name: "g", Offsets: []uint64{5}, To: "cancel"}})
	if err := r.got["cancel"].Err; err == nil || err.Code != code.NotFound {
		t.Errorf("cancelling a skipped offset: %v", err)
	}
}

func TestTrimmedSkipIsNoLoss(t *testing.T) {
	r := restoredQueue(t)
	r.step(&Trim{Offset: restoredSkip, Sequence: r.log[len(r.log)-1].Sequence(), To: "trim"})
	if i := r.info(); r.got["trim"].Err != nil || i.Totals.Lost != 2 || i.Ready != 1 {
		t.Errorf("the trim returned %v, and the group is %+v", r.got["trim"].Err, i)
	}
}

// The shard does not list most of these skips, so only the loader finds them.
func TestGroupSettlesTheSkipsThatItReads(t *testing.T) {
	for name, limits := range map[string]group.Limits{"no limit": {}, "at its limits": {Ranges: 2, LookAhead: 4}} {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{Importing: true, GroupLimits: limits})
			r.create(nil)
			var c *group.Consumer
			var want, got []uint64
			for i := range uint64(4 * MaxListedSkips) {
				if i == 2*MaxListedSkips { // the rest arrives while the group is active
					c = r.join()
				}
				r.step(&Publish{Batch: r.build(batch.Record{}), Import: &Import{End: 3 * i, First: 3*i + 2}})
				want = append(want, 3*i+2)
			}
			end := r.c.View().NextOffset + 1
			r.step(&Publish{Batch: batch.BuildControl(), Import: &Import{End: end - 1, First: end}})
			for len(r.deliveries[c]) > 0 {
				for _, h := range r.take(c) {
					got = append(got, h.Offset)
					r.settle(group.Ack, h)
				}
			}
			r.open()
			if i := r.info(); !slices.Equal(got, want) || i.Next != end || i.Ranges != 0 || i.Totals.Acked != uint64(len(want)) || i.Totals.Lost != 0 {
				t.Errorf("delivered %v, and the group is %+v", got, i)
			}
		})
	}
}

func TestCountWithUnlistedSkipsIsNotExact(t *testing.T) {
	// A growing skip replaces a listed one, and a constant one is never listed.
	for name, growth := range map[string]uint64{"growing": 1, "constant": 0} {
		t.Run(name, func(t *testing.T) {
			r := newGroupRig(t, Config{Importing: true})
			r.create(nil)
			var messages uint64
			add := func(gap uint64) {
				end := r.c.View().NextOffset
				r.step(&Publish{Batch: r.build(batch.Record{}), Import: &Import{End: end, First: end + gap}})
				messages++
			}
			check := func(when string, wantExact bool) {
				t.Helper()
				i := r.info()
				if counted := i.Ready+i.InFlight == messages; i.Exact != wantExact || counted != wantExact || i.Sparse == wantExact {
					t.Fatalf("%s, %d messages wait, and the group is %+v", when, messages, i)
				}
				if r.c.View().MayHaveUnlistedSkips(i.Next) == wantExact {
					t.Fatalf("%s, the shard and the group disagree about skips from offset %d on", when, i.Next)
				}
			}
			for i := range uint64(MaxListedSkips) {
				add(2 + i*growth)
			}
			check("with all skips listed", true)
			add(2 + MaxListedSkips*growth)
			check("with one more skip", false)
			r.c.Roll(r.now, 0, &r.eff)
			r.perform()
			r.open()
			check("after a restart from a checkpoint", false)

			c := r.join()
			for len(r.deliveries[c]) > 0 {
				for _, h := range r.take(c) {
					r.settle(group.Ack, h)
					messages--
				}
			}
			r.open()
			add(0)
			check("after the group has passed the skips", true)
		})
	}
}

func TestAckInsideARestoresSkipIsRefused(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	survives := len(r.log)
	r.push(batch.Record{})
	lost := r.wantOffsets(r.join(), 0)
	r.log, r.cfg.SkipTo = r.log[:survives], restoredSkip
	r.open()
	r.push(batch.Record{})
	if r.settleAt(1, group.Ack, lost[0]) == nil {
		t.Error("the ack was accepted")
	}
}
