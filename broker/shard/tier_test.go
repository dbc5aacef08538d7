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

// seal adds n sealed segments of four records, an hour apart.
func (l *log) seal(n int) {
	for range n {
		l.publish(0, 0, 0, 4)
		l.confirm()
		l.core.Roll(l.now, 0, &l.eff)
		l.confirm()
		l.now += time.Hour.Microseconds()
	}
}

// rowOf returns the row for the log's file with an index.
func (l *log) rowOf(i int) batch.TierRow {
	files := l.segments()
	s := files[i]
	return batch.TierRow{
		FromSequence: s.BaseSequence, ToSequence: s.NextSequence, Generation: l.cfg.Generation, FromOffset: s.BaseOffset,
		ToOffset: files[i+1].BaseOffset, FirstAppendTime: s.FirstAppendTime, LastAppendTime: s.LastAppendTime, SegmentBytes: s.Bytes,
	}
}

// upload commits the rows of the next n segments.
func (l *log) upload(n int) {
	l.t.Helper()
	for range n {
		i, ok := l.core.View().NextUpload(l.segments())
		if !ok {
			l.t.Fatal("no segment is to be uploaded")
		}
		l.step(&shard.Upload{Row: l.rowOf(i), To: "upload"})
		l.confirm()
		if a := l.lastResponse(); a.To != "upload" || a.Err != nil {
			l.t.Fatalf("the upload got %+v", a)
		}
	}
}

func (l *log) retain(tick shard.Tick) {
	tick.Segments = l.segments()
	l.step(tick)
	l.confirm()
}

// wantTiers checks the first offsets of the log, of its files and of each row, also after a replay.
func (l *log) wantTiers(start, local uint64, rows ...uint64) {
	l.t.Helper()
	replayed := *l
	replayed.reopen()
	for name, core := range map[string]*shard.Core{"live": l.core, "replayed": replayed.core} {
		m := core.View().Manifest
		var got []uint64
		var bytes int64
		for _, r := range m.Rows {
			got = append(got, r.FromOffset)
			bytes += r.SegmentBytes
		}
		if m.Start.Offset != start || m.LocalStart.Offset != local || !slices.Equal(got, rows) || m.Bytes != bytes {
			l.t.Fatalf("%s: the manifest is %+v; want the start at %d, the files from %d, and rows from %v", name, m, start, local, rows)
		}
	}
	if first := l.segments()[0]; first.BaseOffset > local || first.NextSequence <= l.core.View().LocalStart().Sequence {
		l.t.Fatalf("the oldest file is %+v, but the local start is %+v", first, l.core.View().LocalStart())
	}
}

// archived returns a log of five sealed segments, of which the first three are only in the store.
func archived(t *testing.T) *log {
	t.Helper()
	l := newLog(t, shard.Config{Tiered: true})
	l.seal(5)
	l.upload(3)
	l.retain(shard.Tick{DiskFull: true})
	l.wantTiers(0, 12, 0, 4, 8)
	return l
}

func TestLocalLimitsDeleteOnlyFilesWithACommittedRow(t *testing.T) {
	for name, c := range map[string]struct {
		cfg   shard.Config
		tick  shard.Tick
		local uint64
	}{
		"no limit":          {local: 0},
		"size":              {cfg: shard.Config{LocalMaxBytes: 1}, local: 12},
		"a size not passed": {cfg: shard.Config{LocalMaxBytes: 1 << 20}, local: 0},
		"age":               {cfg: shard.Config{LocalMaxAge: 3*time.Hour + time.Minute}, local: 8},
		"stale limits":      {cfg: shard.Config{LocalMaxBytes: 1}, tick: shard.Tick{StaleLimits: true}, local: 0},
		"full disk":         {tick: shard.Tick{DiskFull: true, StaleLimits: true}, local: 12},
	} {
		t.Run(name, func(t *testing.T) {
			c.cfg.Tiered = true
			l := newLog(t, c.cfg)
			l.seal(5)
			l.retain(c.tick)
			l.wantTiers(0, 0)
			l.upload(3)
			l.step(&shard.Upload{Row: l.rowOf(3)}) // pending during the tick
			l.retain(c.tick)
			l.wantTiers(0, c.local, 0, 4, 8, 12)
			l.seal(1) // a checkpoint repeats all of it
			l.wantTiers(0, c.local, 0, 4, 8, 12)
		})
	}
}

func TestOpenSegmentIsClosedOnceWritesStopForSpace(t *testing.T) {
	l := newLog(t, shard.Config{Tiered: true})
	for size := int64(0); size < 2<<20; size = l.segments()[0].Bytes {
		l.publish(0, 0, 0, 1000)
		l.confirm()
	}
	l.retain(shard.Tick{DiskFull: true})
	if n := len(l.segments()); n != 1 {
		t.Fatalf("%d segments while only a follower is full", n)
	}
	l.step(shard.Space{Full: true})
	l.retain(shard.Tick{DiskFull: true})
	l.retain(shard.Tick{DiskFull: true})
	if n := len(l.segments()); n != 2 {
		t.Errorf("%d segments once writes have stopped, want 2", n)
	}
}

func TestLocalStartNeedsAFlushedMajorityInEveryMode(t *testing.T) {
	l := newReplicatedLog(t, shard.Config{Tiered: true, LocalMaxBytes: 1, Rule: shard.AckLeader, Fsync: shard.FsyncNever})
	l.seal(1)
	l.upload(1)
	l.step(shard.Tick{Segments: l.segments()})
	if !l.eff.Flush {
		t.Error("the local start asks for no flush")
	}
	l.flush()
	l.step(shard.Quorum{Written: uint64(len(l.batches))})
	l.collect()
	if len(l.drops) > 0 || l.core.View().LocalStart().Offset != 0 {
		t.Fatal("the local start moved before a majority had flushed")
	}
	l.confirm()
	l.wantTiers(0, 4, 0)
}

func TestStagedBatchesStayLocal(t *testing.T) {
	l := newLog(t, shard.Config{Tiered: true, LocalMaxBytes: 1})
	l.seal(1)
	l.changeSlot(7, 1, batch.SlotOpen)
	l.stage(7, 1)
	l.seal(2)
	l.upload(3)
	l.retain(shard.Tick{DiskFull: true})
	l.wantTiers(0, 4, 0, 4, 8)
	l.commitSlot(7, 1)
	l.retain(shard.Tick{})
	l.wantTiers(0, 12, 0, 4, 8)
}

func TestRowsAndTheLocalStartAreRolledBack(t *testing.T) {
	l := newLog(t, shard.Config{Tiered: true, LocalMaxBytes: 1})
	l.seal(3)
	l.upload(1)
	l.step(&shard.Upload{Row: l.rowOf(1), To: "lost"})
	l.step(shard.Tick{Segments: l.segments()})
	l.core.Roll(l.now, 0, &l.eff)
	l.eff.Append = nil
	l.step(shard.WriteFailed{Err: code.New(code.Unavailable, "the write failed")})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.Unavailable)
	l.seal(1)
	l.wantTiers(0, 0, 0)
	l.upload(1)
	l.retain(shard.Tick{})
	l.wantTiers(0, 8, 0, 4)
}

func TestCheckpointHoldsPendingRowsAndStarts(t *testing.T) {
	l := archived(t)
	l.upload(1)
	l.step(&shard.Upload{Row: l.rowOf(1)})
	l.step(&shard.Trim{Offset: 5})
	l.step(shard.Tick{Segments: l.segments(), DiskFull: true})
	l.core.Roll(l.now, 0, &l.eff)
	l.confirm()
	l.wantTiers(5, 16, 4, 8, 12, 16)
}

func TestLimitsCoverBothTiersAndCountEachSegmentOnce(t *testing.T) {
	l := archived(t)
	l.upload(2) // these are in both tiers
	var kept int64
	for _, s := range l.segments() {
		kept += s.Bytes
	}
	l.core.Update(shard.Config{MaxBytes: kept + l.core.View().Manifest.Rows[2].SegmentBytes})
	l.retain(shard.Tick{StaleLimits: true})
	l.wantTiers(0, 12, 0, 4, 8, 12, 16)
	l.retain(shard.Tick{})
	l.wantTiers(8, 12, 8, 12, 16)
	l.core.Update(shard.Config{MaxAge: 90 * time.Minute})
	l.retain(shard.Tick{})
	l.wantTiers(16, 16, 16)
}

func TestAgeLimitPassesOnlyOldRows(t *testing.T) {
	l := archived(t)
	l.core.Update(shard.Config{MaxAge: 4*time.Hour + time.Minute})
	l.retain(shard.Tick{})
	l.wantTiers(4, 12, 4, 8)
}

func TestTrimOfTheArchiveNeedsNoLookup(t *testing.T) {
	l := archived(t)
	rows := l.core.View().Manifest.Rows
	for _, c := range []struct {
		offset, sequence uint64
		rows             []uint64
	}{{2, 0, []uint64{0, 4, 8}}, {6, rows[1].FromSequence, []uint64{4, 8}}, {8, rows[2].FromSequence, []uint64{8}}} {
		l.step(&shard.Trim{Offset: c.offset})
		l.confirm()
		l.retain(shard.Tick{})
		l.wantTiers(c.offset, 12, c.rows...)
		if got := l.core.View().Start.Sequence; got != c.sequence {
			t.Errorf("a trim to %d starts the log at sequence %d, want %d", c.offset, got, c.sequence)
		}
	}
	l.trim(17)
	l.confirm()
	l.wantTiers(17, 17)
}

// A restored catalog may know the log as it was before, and then asks for what tiering refuses.
func TestEntriesOutrankTheSettings(t *testing.T) {
	l := archived(t)
	l.seal(1)
	l.cfg = shard.Config{Generation: l.cfg.Generation, DropOldest: true}
	l.reopen()
	l.step(shard.Reclaim{Segments: l.segments(), Bytes: 1})
	l.retain(shard.Tick{})
	l.seal(1)
	l.wantTiers(0, 12, 0, 4, 8)
	l.step(shard.WantKeys{})
	l.collect()
	wantCode(t, l.lastResponse().Err, code.Unsupported)
}

func TestSwitchingOnDropsTheKeyIndex(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.step(shard.WantKeys{})
	if v := l.core.View(); v.Keys == nil || v.Tiered() {
		t.Fatalf("before: %+v", v)
	}
	l.core.Update(shard.Config{Tiered: true})
	if v := l.core.View(); v.Keys != nil || !v.Tiered() {
		t.Fatalf("after: %+v", v)
	}
}

// Objects below the log's start are deleted, and those without a row may be the only copy.
func TestMissingFilesRaiseOnlyTheLocalStart(t *testing.T) {
	for _, uploaded := range []int{0, 1} {
		l := newLog(t, shard.Config{Tiered: true})
		l.seal(4)
		l.upload(uploaded)
		first, files := l.segments()[uploaded], l.segments()[3]
		l.drops = append(l.drops, files.BaseSequence)
		l.reopen()
		l.core.BeginAt(shard.LogStart{Sequence: files.BaseSequence, Offset: files.BaseOffset})
		l.core.Repaired(nil)
		l.core.Open(l.now, &l.eff)
		l.confirm()
		l.upload(1)
		rows := []uint64{0, 12}[1-uploaded:]
		l.wantTiers(0, 12, rows...)
		want := shard.Hole{
			From: shard.LogStart{Sequence: first.BaseSequence, Offset: first.BaseOffset},
			To:   shard.LogStart{Sequence: files.BaseSequence, Offset: 12},
		}
		if holes := slices.Collect(l.core.View().Manifest.Holes()); !slices.Equal(holes, []shard.Hole{want}) {
			t.Errorf("the holes are %+v, want %+v", holes, want)
		}
		if got := l.core.Depth(); got != 4+first.BaseOffset {
			t.Errorf("%d records count as stored", got)
		}

		// The hole's records may be as young as the checkpoint after it.
		l.core.Update(shard.Config{MaxAge: 150 * time.Minute})
		l.retain(shard.Tick{})
		l.wantTiers(first.BaseOffset, 12, 12)
	}
}

func TestUploadsThatAddNoRow(t *testing.T) {
	l := newLog(t, shard.Config{})
	l.seal(4)
	refused := func(row batch.TierRow, want code.Code) {
		t.Helper()
		l.step(&shard.Upload{Row: row})
		l.confirm()
		wantCode(t, l.lastResponse().Err, want)
	}
	refused(l.rowOf(0), code.BadRequest)
	l.core.Update(shard.Config{Tiered: true})
	l.upload(2)
	passed, repeated := l.rowOf(0), l.rowOf(1)
	invalid, deposed, overlapping, open := l.rowOf(2), l.rowOf(2), l.rowOf(1), l.rowOf(2)
	invalid.SegmentBytes = -1
	deposed.Generation++
	overlapping.Hash++
	open.ToSequence = uint64(len(l.batches))
	refused(invalid, code.BadRequest)
	for _, row := range []batch.TierRow{deposed, overlapping, open} {
		refused(row, code.Conflict)
	}
	l.trim(4)
	for _, row := range []batch.TierRow{passed, repeated} {
		l.step(&shard.Upload{Row: row, To: row})
		l.confirm()
		if a := l.lastResponse(); a.To != row || a.Err != nil {
			t.Errorf("the response is %+v", a)
		}
	}
	l.wantTiers(4, 4, 4)
}

func TestUploadWaitsForTheNextCheckpoint(t *testing.T) {
	l := newLog(t, shard.Config{Tiered: true})
	l.publish(0, 0, 0, 1)
	l.flush()
	l.core.Roll(l.now, 0, &l.eff)
	l.write()
	if _, ok := l.core.View().NextUpload(l.segments()); ok {
		t.Error("the segment may be uploaded before its end has committed")
	}
	l.flush()
	l.upload(1)
}

func TestRowOfAnEarlierLeaderMustBeOfThisHistory(t *testing.T) {
	l := newLog(t, shard.Config{Tiered: true})
	l.seal(1)
	inherited := l.rowOf(0)
	l.reopen()
	l.seal(1)
	foreign := l.rowOf(1) // that leader had ended before this segment did
	foreign.Generation = inherited.Generation
	for _, row := range []batch.TierRow{inherited, foreign} {
		l.step(&shard.Upload{Row: row})
		l.confirm()
	}
	wantCode(t, l.lastResponse().Err, code.Conflict)
	if rows := l.core.View().Manifest.Rows; !slices.Equal(rows, []batch.TierRow{inherited}) {
		t.Errorf("the rows are %+v", rows)
	}
}

func TestFullManifestSurvivesACheckpointAndStopsUploads(t *testing.T) {
	if testing.Short() {
		t.Skip("appends half a million batches")
	}
	l := newLog(t, shard.Config{Tiered: true})
	for range shard.RowLimit + 1 {
		l.publish(0, 0, 0, 1)
	}
	l.seal(1)
	for i := range uint64(shard.RowLimit + 1) {
		row := batch.TierRow{FromSequence: i, ToSequence: i + 1, Generation: 1, FirstAppendTime: l.now, LastAppendTime: l.now}
		l.step(&shard.Upload{Row: row})
	}
	wantCode(t, l.eff.Answers[0].Err, code.TooMany)
	l.confirm()
	want := l.core.View().Manifest.Rows
	l.seal(1)
	l.reopen()
	v := l.core.View()
	if _, ok := v.NextUpload(l.segments()); ok || len(want) != shard.RowLimit || !slices.Equal(v.Manifest.Rows, want) {
		t.Errorf("%d of %d rows were replayed; uploads continue: %t", len(v.Manifest.Rows), len(want), ok)
	}
}
