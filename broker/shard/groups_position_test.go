// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"testing"

	"margay.dev/broker/group"
	"margay.dev/wire/code"
)

// newCompactedRig returns a queue whose unmatched messages 0 (a), 21 (b), 42 (a) and 63 (b) are relocated. Group
// g has been created since, without a filter.
func newCompactedRig(t *testing.T) *groupRig {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 10})
	r.create(matching("busy"))
	c := r.join()
	for _, key := range []string{"a", "b", "a", "b"} {
		r.push(keyed(key))
		for range 20 {
			r.push(large("busy"))
			r.ackAll(r.take(c))
		}
	}
	r.compact()
	if start := r.c.View().Start.Offset; start <= 63 {
		t.Fatalf("the log starts at %d", start)
	}
	r.command(group.Command{Op: group.Create, Name: "busy", Group: 8, Cursor: group.CursorEnd, Settings: settingsOf(matching("busy"))})
	r.command(group.Command{Op: group.Delete, Name: "g"})
	r.create(nil)
	return r
}

// restartFromCheckpoint rolls the log, and opens it from its last checkpoint, as the host does.
func (r *groupRig) restartFromCheckpoint() {
	for segments := len(r.segments()); len(r.segments()) == segments; {
		r.push(large("busy"))
	}
	all := r.log
	last := r.segments()[len(r.segments())-1].BaseSequence
	r.log = all[last-all[0].Sequence():]
	r.open()
	r.log = all
	r.step(Time{})
}

// Q14
func TestCompactionDoesNotMoveAFiltersPosition(t *testing.T) {
	for _, restart := range []func(*groupRig){func(*groupRig) {}, (*groupRig).open, (*groupRig).restartFromCheckpoint} {
		r := newCompactedRig(t)
		r.step(&GroupCommand{group.Command{ID: [16]byte{9, 9}, Op: group.Cancel, Name: "g", Offsets: []uint64{0}}})
		restart(r)
		r.refilter("a")
		r.wantOffsets(r.join(), 42)
	}
}

func TestUndoneFirstFilterLeavesDeletedMessagesPassed(t *testing.T) {
	r := newCompactedRig(t)
	before := r.info().Ready
	update := group.Command{ID: [16]byte{9, 9}, Op: group.Update, Name: "g", Settings: settingsOf(matching("a"))}
	r.c.Step(r.now, &GroupCommand{update}, &r.eff)
	r.fail()
	if i := r.info(); i.Ready != before || i.Settings.Filter != nil {
		t.Errorf("%d messages were ready, and now the group has %+v", before, i)
	}
}

// Q14
func TestScanDoesNotMoveAFiltersPosition(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true})
	r.push(keyed("us"), keyed("us"), keyed("eu"), keyed("us"))
	r.slow = true
	r.create(matching("eu"))
	update := group.Command{ID: [16]byte{9, 9}, Op: group.Update, Name: "g", Settings: settingsOf(matching("eu", "us")), To: "update"}
	r.step(&GroupCommand{update})
	if err := r.got["update"].Err; err != nil && err.Code != code.Opening {
		t.Fatal(err)
	}
	r.slow = false
	r.scan(r.waiting)
	r.command(update)
	r.wantOffsets(r.join(), 2, 3)
}
