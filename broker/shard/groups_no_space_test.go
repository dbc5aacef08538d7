// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// stepWithoutSpace steps the core on a disk that refuses every write. It completes one round of scans.
func (r *groupRig) stepWithoutSpace(ev Event) {
	r.slow = true
	step := func(ev Event) {
		r.c.Step(r.now, ev, &r.eff)
		if len(r.eff.Append) > 0 {
			r.c.Step(r.now, Written{Length: r.c.log.durable.written}, &r.eff) // as the leader reports a failed append
			r.fail()
		}
		r.perform()
	}
	step(ev)
	scans := r.waiting
	r.waiting = nil
	for _, x := range scans {
		step(&GroupsScanned{group.Scanned{Scan: x, Batches: r.log, Next: r.c.log.ceiling}})
	}
	r.slow = false
}

func TestGroupsDeliverNothingWhileTheDiskRefusesTheirEntries(t *testing.T) {
	r := newGroupRig(t, Config{})
	r.create(nil)
	r.push(batch.Record{}, batch.Record{}, batch.Record{})
	r.step(Space{Full: true})
	c := r.joinFew(1)
	r.settle(group.Ack, r.wantOffsets(c, 0)[0])
	held := r.wantOffsets(c, 1)[0] // below the reserve, delivery continues

	r.stepWithoutSpace(r.settling(group.Ack, 0, held))
	idle := r.joinFew(1)
	r.wantOffsets(idle)
	for range 3 {
		r.now += time.Minute.Microseconds()
		r.stepWithoutSpace(Time{})
		r.wantOffsets(c)
		r.wantOffsets(idle)
	}

	r.step(ReadOnly{Refusal: code.New(code.ReadOnly, "elsewhere")})
	length := len(r.log)
	r.now += time.Minute.Microseconds()
	r.step(Time{})
	if len(r.log) != length {
		t.Fatal("a read-only shard has probed its disk")
	}
	r.c.Step(r.now, ReadOnly{}, &r.eff)
	r.perform()
	r.wantOffsets(idle)

	// Writes succeed again, but the disk stays below its reserve and no client sends anything.
	r.step(Time{})
	r.wantOffsets(idle, 2)
	if failed := r.settle(group.Ack, held); len(failed) != 0 {
		t.Errorf("the retry of the ack got %v", failed)
	}
	if at := r.c.Next(); at <= r.now+spaceProbeInterval.Microseconds() {
		t.Errorf("the core still wakes after %d us", at-r.now)
	}

	generations := slices.Clone(r.c.log.gens)
	r.open()
	if !slices.Equal(r.c.log.gens, generations) {
		t.Errorf("a replay of the probe yields the generations %v, want %v", r.c.log.gens, generations)
	}
	r.wantOffsets(r.join(), 2)
}
