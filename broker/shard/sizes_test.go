// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

// measuredBytes returns the queue's live bytes after the measurement that the core asks for, if any.
func (r *groupRig) measuredBytes() int64 {
	_, m := r.c.MeasureUnsettled(r.now, r.segments())
	r.measure(m)
	return r.c.UnsettledBytes(r.segments())
}

// Messages of very different sizes are settled, relocated and trimmed at random.
func TestLiveBytesFollowTheMessages(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 64 << 10})
		r.create(nil)
		var values []int64 // by offset; 0 once it is settled
		for range 120 {
			switch n := rng.IntN(20); {
			case n < 6 || len(values) == 0:
				small, big := 1+rng.IntN(20), 1+rng.IntN(30_000)
				r.push(sized("", small), sized("", big))
				values = append(values, int64(small), int64(big))
			case n < 16:
				if o := rng.IntN(len(values)) | rng.IntN(2); values[o] > 0 {
					r.command(group.Command{Op: group.Cancel, Name: "g", Offsets: []uint64{uint64(o)}})
					values[o] = 0
				}
			case n < 18:
				r.step(Tick{Segments: r.segments()})
			case n < 19:
				o := rng.IntN(1 + len(values)/4)
				r.step(&Trim{Offset: uint64(o)})
				clear(values[:o])
			default:
				before := r.copies()
				r.failOver()
				if after := r.copies(); len(after) > 0 && !slices.Equal(before, after) {
					t.Fatalf("seed %d: a failover changed the copies from %v to %v", seed, before, after)
				}
			}
			r.now += time.Minute.Microseconds()
			var payload, overhead int64
			for _, v := range values {
				payload += v
				overhead += min(v, 1) * 150
			}
			if got := r.measuredBytes(); got < payload*14/16 || got > (payload+overhead)*18/16 {
				t.Fatalf("seed %d: %d bytes are live, but the values have %d", seed, got, payload)
			}
		}
	}
}

func TestBacklogThatIsConsumedInOrderIsNotRead(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 1 << 20})
	r.create(nil)
	for range 128 {
		r.push(sized("", 64<<10), sized("", 4))
	}
	r.ackAll(r.take(r.join())[:13])
	var eff Effects
	r.c.Step(r.now, Tick{Segments: r.segments()}, &eff)
	if _, m := r.c.MeasureUnsettled(r.now, r.segments()); m != nil || eff.Measure != nil || eff.Reclaim != nil {
		t.Errorf("the core asks for the reads %v, %v and %v", m, eff.Measure, eff.Reclaim)
	}
}

func TestRepeatedMeasurementsArePaced(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.push(slices.Repeat([]batch.Record{sized("", 100)}, 100)...)
	reads := 0
	for _, h := range r.take(r.join())[:90] {
		r.settle(group.Ack, h)
		if _, m := r.c.MeasureUnsettled(r.now, r.segments()); m != nil {
			reads++
			r.measure(m)
		}
	}
	if most := 2 + int(measureBurst/measureLeast); reads == 0 || reads > most {
		t.Errorf("the block was read %d times at once, want 1 to %d", reads, most)
	}
}

func TestFailedMeasurementIsRepeatedAfterAPause(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	r.create(nil)
	r.push(sized("", 64<<10), sized("", 4))
	r.ackAll(r.take(r.join())[:1])
	_, m := r.c.MeasureUnsettled(r.now, r.segments())
	unreadable := errors.New("unreadable")
	if err := m.Run(func(_, _ uint64, _ func(batch.Batch) error) error { return unreadable }); !errors.Is(err, unreadable) {
		t.Fatalf("got %v, want the read's error", err)
	}
	r.step(Measured{Measure: m})
	if got := r.measuredBytes(); got < 32<<10 {
		t.Errorf("%d bytes are live, want the estimate from the counts", got)
	}
	r.now += measureAgain.Microseconds()
	if got := r.measuredBytes(); got > 100 {
		t.Errorf("%d bytes are live, want those of the small message", got)
	}
}

func TestBlocksOfALargeLogAreFew(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true})
	b := r.build(sized("", 512<<10))
	var s sizes
	for i := range uint64(200_000) { // 100 GiB
		b.Assign(batch.Assigned{Sequence: i, BaseOffset: i, Generation: 1})
		s.add(b)
	}
	if len(s.blocks) > 5000 {
		t.Errorf("the log has %d blocks", len(s.blocks))
	}
}

func TestCountIsExactOnceTheMessagesAreRouted(t *testing.T) {
	r := relocatedQueue(t, "other", "other")
	r.push(large("job"), large("other"))
	r.slow = true
	r.failOver()
	count := func(below uint64) (n uint64, exact bool) {
		r.step(&Inspect{Look: func(v *group.View) { n, exact = v.CountBelow(below), v.Countable(below) }})
		return n, exact
	}
	end := r.c.log.ceiling
	if n, exact := count(end); exact || n < 4 {
		t.Errorf("before the scan, the count is %d, and exact is %v; want an upper bound", n, exact)
	}
	r.slow = false
	r.scan(r.waiting)
	for below, want := range map[uint64]uint64{1: 1, end - 1: 3, end: 4} {
		if n, exact := count(below); !exact || n != want {
			t.Errorf("below %d, the count is %d, and exact is %v; want exactly %d", below, n, exact, want)
		}
	}
}
