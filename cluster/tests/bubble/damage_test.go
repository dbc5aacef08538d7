// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"errors"
	"slices"
	"testing"

	"margay.dev/client"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// R9: the seeds take the presets in turn. Of each preset's, every second has small segments, and every fourth a state note.
func TestRandomDamageCostsOnlyTheDamagedBatches(t *testing.T) {
	seeds(t, 9, func(t *testing.T, b *Bubble) {
		preset, layout := presets[b.Seed%3], b.Seed/3%4
		var spec control.LogSpec
		switch layout {
		case 1, 3:
			spec.SegmentBytes = new(int64(4 << 10))
		case 2:
			spec.SegmentBytes = new(int64(64 << 20))
		}
		r := startDamageRig(t, b, preset, spec)
		if layout == 2 && preset != control.PresetQueue { // a queue has no note
			r.writePastANote()
		}
		r.run(150)
	})
}

// find returns the oldest batch that matches, and its file. If there is none, the file is empty.
func (r *damageRig) find(match func(batch.Batch) bool) (file string, _ storedBatch) {
	for _, file := range r.segments() {
		for _, b := range r.batchesOf(file) {
			if match(b.Batch) {
				return file, b
			}
		}
	}
	return "", storedBatch{}
}

// flipIn damages the oldest batch that matches.
func (r *damageRig) flipIn(match func(batch.Batch) bool) {
	file, b := r.find(match)
	r.overwrite(file, b.pos+len(b.Batch)-1, 1, func(was byte) byte { return was ^ 1 })
}

// R9
func TestRepairKeepsWhatADamagedNodeHasAcknowledged(t *testing.T) {
	for name, noticed := range map[string]bool{"noticed": true, "unnoticed": false} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				r := startDamageRig(t, b, control.PresetStream, control.LogSpec{})
				r.writePastANote()
				must(r.work(func(index int) bool { return index != 5 }))(t)
				must(0, r.commit())(t)
				r.restart(r.node.Kill, func() { r.flipIn(batch.Batch.HasOffsets) })
				must(0, r.write(100))(t)
				if noticed {
					r.wantDamageFound()
				}
				must(0, r.write(100))(t)
				must(0, r.commit())(t)
				r.repair(false)
				r.check()
			})
		})
	}
}

// wantDamageFound reads the stream from its start.
func (r *damageRig) wantDamageFound() {
	s := must(r.client.Subscribe(soon(r.t), "s", client.FromEarliest()))(r.t)
	defer s.Close()
	if _, err := firstRecord(soon(r.t), s); !errors.Is(err, code.Quarantined) {
		r.t.Fatalf("a read of the damage returned %v", err)
	}
}

// R9: a running shard still knows what its damaged control batches have said.
func TestKnownDamageSealsTheSegment(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		r := startDamageRig(t, b, control.PresetStream, control.LogSpec{})
		for range 3 {
			must(0, r.write(100))(t)
		}
		must(r.work(func(index int) bool { return index != 1 }))(t)
		r.flipIn(func(b batch.Batch) bool {
			return slices.ContainsFunc(must(b.Entries())(t), func(e batch.Entry) bool { return e.Type() == batch.TypeGroup })
		})
		r.flipIn(batch.Batch.HasOffsets)
		r.wantDamageFound()
		r.restart(r.node.Kill, nil)
		must(0, r.write(100))(t) // the shard opens, as with any damage in an older segment
		r.repair(false)
		if info := must(r.group().Info(soon(t)))(t); info.Totals.Acked != 2 {
			t.Errorf("the group has the totals %+v, want two acks", info.Totals)
		}
	})
}

// R9
func TestGroupForgetsARelocatedMessageThatARepairHasDeleted(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		r := startDamageRig(t, b, control.PresetQueue, control.LogSpec{SegmentBytes: new(int64(4 << 10))})
		var file string
		for round := 0; file == ""; round++ {
			if round == 200 {
				t.Fatal("compaction has relocated no message")
			}
			must(0, r.write(500))(t)
			must(r.work(func(index int) bool { return index != 0 }))(t)
			file, _ = r.find(batch.Batch.IsCarried)
		}
		for file == slices.Max(r.segments()) { // until the log has a later checkpoint of its own
			must(0, r.write(500))(t)
		}
		r.restart(r.node.Stop, func() {
			r.flipIn(batch.Batch.IsCarried)
			r.node.repair(t)
		})
		r.check()
	})
}
