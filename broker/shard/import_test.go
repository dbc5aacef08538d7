// SPDX-License-Identifier: Apache-2.0

package shard_test

import (
	"slices"
	"testing"
	"time"

	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// importAt submits n records for the offsets from first on. If n is zero, it only skips.
func (l *log) importAt(end, first uint64, n int) {
	l.t.Helper()
	b := batch.BuildControl()
	if n > 0 {
		b = records(l.t, 0, 0, n)
	}
	l.step(&shard.Publish{Batch: b, Import: &shard.Import{End: end, First: first}, To: "import"})
}

func (l *log) wantEnd(offset uint64) {
	l.t.Helper()
	if v := l.core.View(); v.NextOffset != offset || v.Ceiling != offset {
		l.t.Fatalf("the log ends at %d, and is committed up to %d; want %d", v.NextOffset, v.Ceiling, offset)
	}
}

func TestImportKeepsOffsetsAndStoresNothingTwice(t *testing.T) {
	l := newLog(t, shard.Config{Importing: true})
	l.importAt(0, 5, 2)
	l.importAt(7, 7, 1)
	l.importAt(8, 10, 0)
	l.importAt(0, 5, 2) // a retry
	l.write()
	if len(l.responses) > 0 {
		t.Fatalf("got %+v before the commit", l.responses)
	}
	l.flush()
	if got := l.responses; got[0].Ack.BaseOffset != 5 || got[1].Ack.BaseOffset != 7 || got[2].Ack.BaseOffset != 10 || got[2].Err != nil {
		t.Errorf("got %+v", got)
	}
	wantCode(t, l.lastResponse().Err, code.Conflict)
	if end, _ := l.lastResponse().Err.Details.Get(code.DetailLatest); end != 10 || !slices.Equal(l.seen, []uint64{5, 7}) {
		t.Errorf("the conflict names the end %d, and the batches begin at %v", end, l.seen)
	}
	l.reopen()
	l.wantEnd(10)
	l.importAt(9, 12, 1)
	wantCode(t, l.eff.Answers[0].Err, code.Conflict)
}

func TestFailedImportLeavesNoSkip(t *testing.T) {
	l := newLog(t, shard.Config{Importing: true})
	l.importAt(0, 0, 1)
	l.flush()
	l.importAt(1, 100, 1)
	l.importAt(1, 100, 1) // its conflict would name an end that is rolled back
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	l.flush()
	wantCode(t, l.lastResponse().Err, code.StorageFull)
	l.importAt(1, 1, 200)
	l.flush()
	l.wantEnd(201)
	if skips := l.core.View().Skips(); len(skips) > 0 {
		t.Errorf("the shard lists the skips %v", skips)
	}
}

func TestImportNeedsAnImportingLogWithoutARepair(t *testing.T) {
	ended, repaired := newLog(t, shard.Config{}), newLog(t, shard.Config{Importing: true})
	repaired.core.NoteGap(1, 5)
	for _, l := range []*log{ended, repaired} {
		l.importAt(0, 3, 1)
		l.flush()
		wantCode(t, l.lastResponse().Err, code.Unsupported)
		l.wantEnd(0)
	}
}

func TestImportingLogRefusesOtherWritersUntilTheImportEnds(t *testing.T) {
	for name, event := range map[string]func() shard.Event{
		"publish": func() shard.Event { return &shard.Publish{Batch: records(t, 7, 1, 1), To: 1} },
		"last will": func() shard.Event {
			return &shard.SetLast{ID: 7, Grace: time.Second, Batch: records(t, 7, 1, 1), To: 1}
		},
		"transaction": func() shard.Event {
			return &shard.Publish{Batch: records(t, 9, 1, 1), Connection: 1, Epoch: shard.Epoch{Family: 1}, To: 1}
		},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLog(t, shard.Config{Importing: true})
			l.step(&shard.ChangeSlot{Producer: 9, Name: "t", Number: 1, State: batch.SlotOpen, To: 1})
			l.step(event())
			l.flush()
			refused := slices.IndexFunc(l.responses, func(a shard.Answer) bool { return a.Err != nil })
			if refused < 0 || l.responses[refused].Err.Code != code.Unavailable || l.responses[refused].Err.Class != code.ClassRefused {
				t.Fatalf("got %+v", l.responses)
			}
			l.cfg.Importing = false
			l.core.Update(l.cfg)
			l.step(event())
			l.flush()
			if err := l.lastResponse().Err; err != nil {
				t.Errorf("after the import: %v", err)
			}
		})
	}
}

func TestImportingCacheAppendsNoTombstones(t *testing.T) {
	cfg := shard.Config{
		Importing: true, KeepNewest: true,
		Cleanup: shard.Cleanup{Retention: time.Second, DeletePolicy: true},
	}
	l := newLog(t, cfg)
	l.step(shard.Time{})
	builder := batch.NewBuilder(batch.Limits{})
	if err := builder.Add(batch.Record{Key: []byte("k"), Value: []byte("v"), TTL: time.Second}); err != nil {
		t.Fatal(err)
	}
	b, _ := builder.Build(0, 0, batch.None)
	l.step(&shard.Publish{Batch: b, Import: &shard.Import{First: 4}, FromKafka: true})
	l.flush()
	l.now += time.Minute.Microseconds()
	upkeep := func() {
		l.step(shard.Time{})
		l.step(shard.Tick{Segments: []shard.Segment{{}}})
		l.flush()
	}
	upkeep()
	l.step(&shard.TrimKeys{Offset: 5, Keys: [][]byte{[]byte("k")}, Last: true, To: "trim"})
	l.flush()
	wantCode(t, l.lastResponse().Err, code.Conflict)
	l.wantEnd(5)
	if l.scan != nil {
		t.Fatal("the retention has begun a scan")
	}

	l.cfg.Importing = false
	l.core.Update(l.cfg)
	upkeep()
	l.wantEnd(6)
	if l.scan == nil {
		t.Error("the retention does not resume")
	}
}

func TestRestoredShardSkipsOnceAndAfterItsOpening(t *testing.T) {
	const floor = 1 << 40
	l := newLog(t, shard.Config{})
	l.publish(7, 1, 0, 3)
	l.flush()
	l.cfg.SkipTo = floor
	l.reopen()
	if at := l.core.Next(); at == 0 || at > l.now {
		t.Fatalf("an idle shard skips at %d", at)
	}
	l.step(shard.Time{})
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.StorageFull, "full")})
	if at := l.core.Next(); at <= l.now {
		t.Fatalf("after a failed write, the shard skips at %d, and it is %d", at, l.now)
	}
	l.publish(7, 2, 1, 1)
	l.flush()
	if got := l.lastResponse().Ack.BaseOffset; got != floor {
		t.Fatalf("the first record has offset %d", got)
	}
	// A reader of the records that the backup lacks must not take them for skipped.
	wantCode(t, l.core.CheckResume(5, 1), code.Cut)

	l.reopen()
	l.publish(7, 3, 2, 1)
	l.flush()
	l.wantEnd(floor + 2)
}

func TestDeletedRecordsOmitASkip(t *testing.T) {
	const floor = 1 << 50
	l := newLog(t, shard.Config{})
	l.publish(7, 1, 0, 3)
	l.flush()
	l.cfg.SkipTo = floor
	l.reopen()
	l.publish(7, 2, 1, 2)
	l.flush()
	l.trim(floor + 1)
	l.flush()
	if len(l.moves) != 1 || l.moves[0].Records != 4 {
		t.Errorf("the moves are %+v, want one of 4 records", l.moves)
	}
}

func TestLastWillOfARestoredShardFollowsTheSkip(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.step(&shard.SetLast{ID: 7, Grace: time.Second, Batch: records(t, 7, 1, 1)})
	l.flush()
	l.cfg.SkipTo = 100
	l.reopen()
	l.step(shard.ConnectionLost{ID: 7})
	l.flush()
	if !slices.Equal(l.seen, []uint64{100}) {
		t.Errorf("the records begin at %v", l.seen)
	}
}

func TestShardListsItsLongestSkipsInCheckpoints(t *testing.T) {
	l := newLog(t, shard.Config{Importing: true, SegmentBytes: shard.MinSegmentBytes})
	var end uint64
	var long batch.OffsetRange
	for i := range 3 * shard.MaxListedSkips {
		first := end + 1
		if i == shard.MaxListedSkips+1 {
			first = end + 1000
			long = batch.OffsetRange{From: end, To: first}
		}
		l.importAt(end, first, 1)
		end = first + 1
	}
	l.flush()
	before := l.core.View().Skips()
	l.reopen()
	if got := l.core.View().Skips(); len(got) != shard.MaxListedSkips || !slices.Contains(got, long) || !slices.Equal(got, before) {
		t.Errorf("the shard lists %v, and listed %v before it reopened", got, before)
	}
}
