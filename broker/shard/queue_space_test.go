// SPDX-License-Identifier: Apache-2.0

package shard

import (
	"errors"
	"slices"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/wire/batch"
)

func sized(key string, bytes int) batch.Record {
	return batch.Record{Key: []byte(key), Value: make([]byte, bytes)}
}

func (r *groupRig) diskBytes() (n int64) {
	for _, s := range r.segments() {
		n += s.Bytes
	}
	return n
}

// failOver replays only the newest segment, as a new leader does.
func (r *groupRig) failOver() {
	all, segments := r.log, r.segments()
	newest := segments[len(segments)-1].BaseSequence
	r.log = all[slices.IndexFunc(all, func(b batch.Batch) bool { return b.Sequence() == newest }):]
	r.open()
	r.log = all
	r.step(Time{})
}

func TestAckedJobsAreFreedAlthoughSmallEventsWaitBetweenThem(t *testing.T) {
	job, event := sized("job", 64<<10), sized("event", 4)
	for name, c := range map[string]struct{ oneBatch, failOver bool }{
		"a batch each": {}, "one batch": {oneBatch: true}, "a new leader": {failOver: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 512 << 10})
			r.create(matching("job"))
			for range 100 {
				if c.oneBatch {
					r.push(job, event, event)
					continue
				}
				r.push(job)
				r.push(event)
				r.push(event)
			}
			r.ackAll(r.take(r.join()))
			if c.failOver {
				r.failOver()
			}
			r.compact()
			if disk := r.diskBytes(); disk > 600<<10 || r.c.Unmatched() != 200 {
				t.Errorf("%d events take %d bytes; want 200, in about one segment", r.c.Unmatched(), disk)
			}
		})
	}
}

func TestLargeMessagesAreNotRelocatedToFreeSmallOnes(t *testing.T) {
	for _, failOver := range []bool{false, true} {
		r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 256 << 10})
		r.create(matching("job"))
		for range 40 {
			r.push(append(slices.Repeat([]batch.Record{sized("job", 4)}, 10), sized("report", 64<<10))...)
		}
		r.ackAll(r.take(r.join()))
		if failOver {
			r.failOver()
		}
		r.compact()
		if slices.ContainsFunc(r.log, batch.Batch.IsCarried) {
			t.Errorf("failover %v: the reports were relocated, although they are nearly all of the log", failOver)
		}
	}
}

func TestCompressedMessagesAreNotRelocatedIfTheirCopiesAreLarger(t *testing.T) {
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 16 << 10})
	r.create(matching("job"))
	for range 40 {
		builder := batch.NewBuilder(batch.Limits{})
		if err := builder.Add(sized("report", 64<<10)); err != nil {
			t.Fatal(err)
		}
		compressed, err := builder.Build(0, 0, batch.Zstd)
		if err != nil {
			t.Fatal(err)
		}
		r.step(&Publish{Batch: compressed})
		for range 4 {
			r.push(sized("job", 1000))
		}
	}
	r.ackAll(r.take(r.join()))
	before := r.diskBytes()
	r.compact()
	if after := r.diskBytes(); after > before {
		t.Errorf("compaction made the log grow from %d to %d bytes", before, after)
	}
}

func TestWaitForExpiriesEndsWithTheFirstGroup(t *testing.T) {
	r := newGroupRig(t, Config{KeepUnsettled: true, SegmentBytes: 4 << 10})
	r.push(batch.Record{Delay: 24 * time.Hour})
	for range 100 {
		r.push(large("job"))
	}
	var eff Effects
	r.c.Step(r.now, Tick{Segments: r.segments()}, &eff)
	r.step(Carried{Head: *eff.Reclaim, Err: errors.New("nothing has expired"), Again: 10 * time.Minute})
	r.create(nil)
	r.ackAll(r.take(r.join()))
	r.compact() // five minutes
	if disk := r.diskBytes(); disk > 10<<10 {
		t.Errorf("one delayed message takes %d bytes", disk)
	}
}

func TestAckedCopiesStopCountingAtOnce(t *testing.T) {
	r := relocatedQueue(t, "other", "other")
	if live := r.c.UnsettledBytes(r.segments()); live < 600 {
		t.Errorf("two relocated messages count as %d bytes", live)
	}
	r.command(group.Command{Op: group.Create, Name: "rest", Group: 8, Settings: settingsOf(matching("other"))})
	r.command(group.Command{Op: group.Cancel, Name: "rest", Offsets: []uint64{0, 1}})
	if live := r.c.UnsettledBytes(r.segments()); live != 0 {
		t.Errorf("%d bytes count, although all messages are settled", live)
	}
}

// relocatedQueue returns a queue in which compaction has relocated a message for each key, from offset 0 on. Its
// group g selects only the key "job", and has acked all of those.
func relocatedQueue(t *testing.T, keys ...string) *groupRig {
	t.Helper()
	r := newFilterRig(t, Config{KeepUnsettled: true, SegmentBytes: 8 << 10})
	r.create(matching("job"))
	for _, key := range keys {
		r.push(large(key))
	}
	for range 100 {
		r.push(large("job"))
	}
	r.ackAll(r.take(r.join()))
	r.compact()
	if got := r.copies(); len(got) != len(keys) {
		t.Fatalf("compaction has relocated %v, want %d messages", got, len(keys))
	}
	return r
}

// copies lists the relocated messages that a replay yields.
func (r *groupRig) copies() (offsets []uint64) {
	r.t.Helper()
	page, err := r.c.Relocated(0, 1000)
	if err != nil {
		r.t.Fatal(err)
	}
	for _, x := range page.Records {
		offsets = append(offsets, x.Offset)
	}
	return offsets
}

// waitingBelow lists the messages below an offset that a group has yet to settle.
func (r *groupRig) waitingBelow(name string, end uint64) (offsets []uint64) {
	r.step(&Inspect{Look: func(v *group.View) {
		for o := range end {
			if state, _ := v.StateOf(name, o); state.State != group.StateSettled {
				offsets = append(offsets, o)
			}
		}
	}})
	return offsets
}

// A filtered group passes the messages of others without an entry. After a restart they count as outstanding
// until they are routed, which must not bring back a trimmed one.
func TestTrimmedCopyStaysDeletedAfterARestart(t *testing.T) {
	changes := map[string]group.Command{
		"a new group": {Op: group.Create, Name: "idle", Group: 8, Settings: settingsOf(matching("idle"))},
		"a seek":      {Op: group.Seek, Name: "g"},
		"a reset":     {Op: group.Reset, Name: "g"},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			r := relocatedQueue(t, "other", "other")
			r.command(change)
			r.step(&Trim{Offset: 1})
			r.failOver()
			if got := r.copies(); !slices.Equal(got, []uint64{1}) || r.c.Unmatched() != 1 {
				t.Errorf("the queue has the copies %v, and counts %d; want only message 1", got, r.c.Unmatched())
			}
			r.command(group.Command{Op: group.Create, Name: "later", Group: 9})
			if got := r.waitingBelow("later", 2); !slices.Equal(got, []uint64{1}) {
				t.Errorf("a later group gets %v, want only message 1", got)
			}
		})
	}
}

func TestGroupThatIsCreatedDuringATrimGetsNoTrimmedCopy(t *testing.T) {
	r := relocatedQueue(t, "other", "other")
	r.c.Step(r.now, &Trim{Offset: 1}, &r.eff)
	r.command(group.Command{Op: group.Create, Name: "later", Group: 9})
	if got := r.waitingBelow("later", 2); !slices.Equal(got, []uint64{1}) {
		t.Errorf("the group gets %v, want only message 1", got)
	}
}

func TestRestartBringsBackNoSettledCopy(t *testing.T) {
	changes := map[string]group.Command{
		"its group is deleted":    {Op: group.Delete, Name: "mail"},
		"its group is reset":      {Op: group.Reset, Name: "mail"},
		"its group is refiltered": {Op: group.Update, Name: "mail", Settings: settingsOf(matching("sms"))},
	}
	for name, change := range changes {
		t.Run(name, func(t *testing.T) {
			r := relocatedQueue(t, "mail", "other", "mail")
			r.command(group.Command{Op: group.Create, Name: "mail", Group: 8, Settings: settingsOf(matching("mail"))})
			r.command(group.Command{Op: group.Cancel, Name: "mail", Offsets: []uint64{0, 2}})
			r.compact()
			r.command(change)
			copies, unmatched := r.copies(), r.c.Unmatched()
			if slices.Contains(copies, 0) {
				t.Errorf("the copies are %v, but nothing holds back the first", copies)
			}
			r.failOver()
			if got := r.copies(); !slices.Equal(got, copies) || r.c.Unmatched() != unmatched {
				t.Errorf("the copies %v became %v, and %d unmatched messages %d", copies, got, unmatched, r.c.Unmatched())
			}
		})
	}
}

// A leader does not index the copies if an unfiltered group has settled them all.
func TestCopiesThatALeaderIgnoresStayDeleted(t *testing.T) {
	r := relocatedQueue(t, "other", "other")
	r.command(group.Command{Op: group.Create, Name: "all", Group: 8})
	r.command(group.Command{Op: group.Seek, Name: "all", Cursor: group.CursorEnd})
	r.failOver()
	if got := r.copies(); len(got) > 0 {
		t.Fatalf("the leader has indexed %v", got)
	}
	r.command(group.Command{Op: group.Delete, Name: "all"})
	r.command(group.Command{Op: group.Delete, Name: "g"})
	r.failOver()
	if got := r.copies(); len(got) > 0 {
		t.Errorf("a queue without groups has %v again", got)
	}
}

func TestPurgeFreesAQueueThatHasOnlyCopies(t *testing.T) {
	r := relocatedQueue(t, "other", "other")
	r.c.Roll(r.now, 0, &r.eff)
	r.step(Time{})
	segments := r.segments()
	r.relocate(&ReclaimHead{From: r.c.log.start, To: LogStart{segments[len(segments)-1].BaseSequence, r.c.log.ceiling}})
	if r.c.log.start.Offset != r.c.log.ceiling || len(r.copies()) != 2 {
		t.Fatalf("the log starts at %+v, and has the copies %v", r.c.log.start, r.copies())
	}
	r.step(&Trim{Offset: r.c.log.ceiling})
	if slices.ContainsFunc(r.log, batch.Batch.IsCarried) {
		t.Error("the purged messages are still on disk")
	}
}

func TestMessageThatALimitDeletesStaysDeletedDespiteAnUnfinishedCompaction(t *testing.T) {
	for name, cfg := range map[string]Config{"age": {MaxAge: time.Hour}, "size": {MaxBytes: 16 << 10, DropOldest: true}} {
		t.Run(name, func(t *testing.T) {
			cfg.KeepUnsettled, cfg.SegmentBytes = true, 8<<10
			r := newFilterRig(t, cfg)
			r.create(matching("job"))
			for range 100 {
				r.push(large("other"))
			}
			first := r.log[slices.IndexFunc(r.log, batch.Batch.HasOffsets)]
			r.now += 2 * time.Hour.Microseconds()
			r.step(&Carry{
				Records:  []batch.Carried{{Record: large("other"), Generation: 1, AppendTime: first.AppendTime()}},
				Sequence: []uint64{first.Sequence()},
			})
			r.failOver()
			r.step(Tick{Segments: r.segments()})
			copies, unmatched := r.copies(), r.c.Unmatched()
			r.failOver()
			if got := r.copies(); unmatched == 100 || !slices.Equal(got, copies) || r.c.Unmatched() != unmatched {
				t.Errorf("the copies %v became %v, and %d unmatched messages %d", copies, got, unmatched, r.c.Unmatched())
			}
		})
	}
}
