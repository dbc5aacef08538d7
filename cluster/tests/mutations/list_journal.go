// SPDX-License-Identifier: Apache-2.0

package main

// journalRules are those of the journal that shards share.
func journalRules() []mutation {
	const tests = "storage/storagetest"
	return []mutation{
		{
			name: "journal-skips-its-flush", why: "S2: an entry is durable before its batches are acknowledged.",
			file: "storage/journal_file.go",
			old:  "\t\terr = j.file.Sync()\n\t}\n\tif err != nil {\n\t\treturn fmt.Errorf(\"write %s",
			new:  "\t\t_ = j.file\n\t}\n\tif err != nil {\n\t\treturn fmt.Errorf(\"write %s",

			caught: by(tests, "TestOneJournalFlushCommitsManyLogs"),
		},
		{
			name: "journal-grows-over-a-void", why: "The replay would find a flushed frame missing, and mark every shard as damaged.",
			file: "storage/journal_file.go",
			old:  "min(max(h.Size, j.ring.Head), size)",
			new:  "h.Size",

			caught: by(tests, "TestJournalGrowthKeepsAVoidPastItsRecordedSize"),
		},
		{
			name: "segment-flush-skips-the-held-tail", why: "S2: the journal would be reused while it has the only copy.",
			file: "storage/tail_file.go",
			old:  "if err := f.writeHeld(); err != nil {\n\t\treturn err\n\t}\n\treturn f.File.Sync()",
			new:  "return f.File.Sync()",

			caught: by(tests, "TestHeldAppendsAreReadAndSurviveInTheJournal"),
		},
		{
			name: "journal-takes-bulk", why: "The disk would get the bytes of a bulk load twice.",
			file: "storage/flush_cost.go", old: "c.worth.Store(worthTwice(c.logs, c.quickest))", new: "c.worth.Store(worthTwice(1, c.quickest))",
			caught: by("storage/storagetest", "TestBulkIsWrittenOnceAndSmallAppendsShareAgain"),
		},
		{
			name: "journal-serves-a-lone-log", why: "A lone log would write its bytes twice and save no flush.",
			file: "storage/journal.go",
			old:  "flushing >= j.o.Sharers",
			new:  "flushing >= 1",

			caught: by(tests, "TestLoneLogsAndLargeWritesSkipTheJournal"),
		},
		{
			name: "journal-entry-covers-only-a-part", why: "S2: an entry covers all bytes since the last durable position.",
			file: "storage/journal_log.go",
			old:  "u.data == nil || u.from+int64(len(*u.data)) != end {",
			new:  "u.data == nil {",

			caught: by(tests, "TestLoneLogsAndLargeWritesSkipTheJournal"),
		},
		{
			name: "journal-forgets-a-concurrent-append", why: "S2: bytes appended during a flush are not covered by it.",
			file: "storage/journal_log.go",
			old:  "p.seg.unflushed.durable(p.Position + int64(len(p.Data)))",
			new:  "p.seg.unflushed.durable(p.seg.Size)",

			caught: by(tests, "TestAppendDuringAFlushIsInTheNextEntry"),
		},
		{
			name: "journal-replay-skips-the-flush", why: "S2: the journal is removed only once the segments have its bytes.",
			file: "storage/journal_replay.go",
			old:  "errors.Join(f.Sync(), f.Close())",
			new:  "f.Close()",

			caught: by(tests, "TestSegmentIsRewrittenAfterItsFlushFails"),
		},
		{
			name: "journal-replay-leaves-the-flush-note", why: "S11: a segment that loses replayed batches must open as damaged.",
			file: "storage/journal_replay.go",
			old:  "err == nil && raised {",
			new:  "err == nil && raised && !fits {",

			caught: by(tests, "TestReplayRaisesTheFlushNote"),
		},
		{
			name: "journal-drops-entries-of-a-lost-segment", why: "S11: the entries may be the last copy.",
			file: "storage/journal_replay.go",
			old:  "err = d.keepJournalTail(k, t)",
			new:  "_ = d.keepJournalTail",

			caught: by(tests, "TestEntriesOfALostSegmentAreKept"),
		},
		{
			name: "journal-drops-entries-after-a-failed-replay", why: "S2: the entries stay until their segment has them.",
			file: "storage/journal_replay.go",
			old:  "if len(j.unsaved) == 0 {",
			new:  "if len(j.unsaved) >= 0 {",

			caught: by(tests, "TestFailedReplayAffectsOnlyItsShard"),
		},
		{
			name: "journal-is-hidden-from-tools", why: "verify and dump would miss acknowledged records.",
			file: "storage/journal_offline.go",
			old:  "v.patches[d.tailPath(k, t)] = t.Runs",
			new:  "_ = v.patches",

			caught: by(tests, "TestOfflineToolsSeeTheJournal"),
		},
		{
			name: "journal-outlives-a-repair", why: "A later replay would write to the repaired files.",
			file: "storage/inspect/repair.go",
			old:  "err = storage.ReplayJournal(fsys, dir)",
			new:  "err = nil",

			caught: by(tests, "TestOfflineToolsSeeTheJournal"),
		},
		{
			name: "journal-is-not-voided-by-a-truncation", why: "A replay would bring truncated batches back.",
			file: "storage/truncate.go",
			old:  "l.voidEntries(); err != nil",
			new:  "error(nil); err != nil",

			caught: by(tests, "TestJournalPowerCut"),
		},
		{
			name: "journal-is-voided-before-the-segment-is-flushed", why: "S2: the entries are the only durable copy.",
			file: "storage/journal_log.go",
			old:  "\tif _, err := l.flush(); err != nil {\n\t\treturn err\n\t}\n\treturn l.o.Journal.void",
			new:  "\treturn l.o.Journal.void",

			caught: by(tests, "TestJournalPowerCut"),
		},
		{
			name: "journal-is-not-voided-by-a-roll", why: "A replay would look for a segment that retention has deleted.",
			file: "storage/append.go",
			old:  "l.leaveSegment(); err != nil",
			new:  "error(nil); err != nil",

			caught: by(tests, "TestJournalPowerCut"),
		},
		{
			name: "journal-is-not-voided-by-a-removal", why: "A replay would write the old history into the new copy.",
			file: "storage/remove.go",
			old:  "d.journal.void(key); err != nil",
			new:  "error(nil); err != nil",

			caught: by(tests, "TestRemovalsVoidTheJournal"),
		},
		{
			name: "journal-is-not-voided-by-a-deletion", why: "A replay would keep the records of a deleted log.",
			file: "storage/remove.go",
			old:  "d.journal.voidLog(id); err != nil",
			new:  "error(nil); err != nil",

			caught: by(tests, "TestRemovalsVoidTheJournal"),
		},
		{
			name: "journal-is-not-restored-for-lost", why: "S11: a copy in lost/ has all acknowledged batches.",
			file: "storage/lost.go",
			old:  "d.journal.release(journal.Key{Log: id, Shard: shard}); err != nil",
			new:  "d.journal.void(journal.Key{Log: id, Shard: shard}); err != nil",

			caught: by(tests, "TestSegmentIsRewrittenAfterItsFlushFails"),
		},
		{
			name: "journal-void-is-not-proven", why: "Damage to the last frame would bring truncated batches back.",
			file: "storage/internal/journal/replay.go",
			old:  "c.End < h.Proven ||",
			new:  "false ||",

			caught: by(tests, "TestDamagedVoidIsNotATornTail"),
		},
		{
			name: "journal-segment-flush-is-skipped", why: "S2: a segment is flushed before its successor is created, and before a write-back frees its entries.",
			file: "storage/flush.go",
			old:  "if err != nil || (flushed >= target && !l.journaled) || s == nil || s.h == nil {",
			new:  "if err != nil || flushed >= target || s == nil || s.h == nil {",

			caught: by(tests, "TestJournalPowerCut"),
		},
		{
			name: "journal-start-passes-needed-entries", why: "S2: space is reused only after the segments have been flushed.",
			file: "storage/internal/journal/ring.go",
			old:  "start = min(start, s.first)",
			new:  "_ = s.first",

			caught: by(tests, "TestSegmentIsRewrittenAfterItsFlushFails"),
		},
		{
			name: "journal-overwrites-when-full", why: "S2: a full journal keeps its entries.",
			file: "storage/internal/journal/ring.go",
			old:  "end <= r.Start+r.Capacity",
			new:  "true",

			caught: by(tests, "TestFullJournalKeepsItsEntriesAndTakesVoids"),
		},
		{
			name: "journal-reserves-nothing-for-voids", why: "S2: a void would overwrite entries.",
			file: "storage/internal/journal/ring.go",
			old:  "reserved*Sector",
			new:  "min(reserved, 1)*Sector",

			caught: by(tests, "TestFullJournalKeepsItsEntriesAndTakesVoids"),
		},
		{
			name: "journal-replays-an-earlier-lap", why: "A stale frame would bring truncated batches back.",
			file: "storage/internal/journal/replay.go",
			old:  "!ok || f.position != position {",
			new:  "!ok {",

			caught: by("storage/internal/journal", "TestStaleFramesAreNotReplayed"),
		},
		{
			name: "journal-trusts-a-failed-flush", why: "S2: a failed frame commits nothing.",
			file: "storage/journal.go",
			old:  "if f.err != nil || f.refused {\n\t\treturn false",
			new:  "if f.refused {\n\t\treturn false",

			caught: by(tests, "TestFailedJournalFlushFallsBackToTheSegments"),
		},
		{
			name: "journal-forgets-a-failed-frame", why: "A frame whose flush failed may be replayed, so it needs a void.",
			file: "storage/journal_file.go",
			old:  "\tj.mu.Lock()\n\tj.ring.Writing(entries)\n\tj.mu.Unlock()\n\tif err := j.writeFrame(h, entries); err != nil {\n\t\tj.erased = 0 // part of the frame may be in the free space\n\t\treturn err\n\t}\n\tj.mu.Lock()\n",
			new:  "\tif err := j.writeFrame(h, entries); err != nil {\n\t\treturn err\n\t}\n\tj.mu.Lock()\n\tj.ring.Writing(entries)\n",

			caught: by(tests, "TestEntryOfAFailedFlushIsVoidedToo"),
		},
		{
			name: "journal-does-not-rewrite-after-a-failed-flush", why: "S2: the pages of a failed flush never reach the disk.",
			file: "storage/journal_replay.go",
			old:  "\tif err := j.restore(k); err != nil {\n\t\treturn err\n\t}\n\treturn j.void(k)",
			new:  "\treturn j.void(k)",

			caught: by(tests, "TestSegmentIsRewrittenAfterItsFlushFails"),
		},
		{
			name: "journal-damage-passes-as-a-torn-tail", why: "S11: acknowledged records would vanish without a report.",
			file: "storage/internal/journal/replay.go",
			old:  "ok && f.position > position {",
			new:  "ok && f.position > position && false {",

			caught: by(tests, "TestDamagedJournalMarksEveryCopy"),
		},
		{
			name: "journal-corrects-no-bit", why: "S2: one flipped bit in the last frame would pass for a torn tail.",
			file: "storage/internal/journal/correct.go",
			old:  "effect == difference {",
			new:  "effect == difference && false {",

			caught: by(tests, "TestFlippedBitInTheJournalLosesNothing"),
		},
		{
			name: "journal-trusts-a-correction", why: "Wider damage can imitate one flipped bit.",
			file: "storage/internal/journal/replay.go",
			old:  "if !ok || (corrected && !batchesIntact(entries)) {",
			new:  "if !ok || false {",

			caught: by("storage/internal/journal", "TestDamageThatImitatesOneBitIsNotCorrected"),
		},
		{
			name: "journal-salvage-trusts-an-early-entry", why: "S11: the hole may have held a later entry of the shard.",
			file: "storage/internal/journal/salvage.go",
			old:  "r.current && s.Stranded == nil",
			new:  "s.Stranded == nil",

			caught: by(tests, "TestDestroyedFrameSparesTheOtherShards"),
		},
		{
			name: "journal-salvage-overwrites-newer-batches", why: "S2: the hole may have held a void.",
			file: "storage/internal/journal/salvage.go",
			old:  "err != nil || !same {",
			new:  "err != nil || !same && false {",

			caught: by(tests, "TestSalvageNeverMixesHistories"),
		},
		{
			name: "journal-salvage-joins-generations", why: "New batches would follow truncated ones.",
			file: "storage/internal/journal/salvage.go",
			old:  ".Generation() == last.Generation()",
			new:  ".Generation() >= last.Generation()",

			caught: by(tests, "TestSalvageNeverMixesHistories"),
		},
		{
			name: "journal-may-be-missing", why: "S11: acknowledged records would vanish without a report.",
			file: "storage/journal_damage.go",
			old:  "err = d.markJournalLost(refs)",
			new:  "_ = refs",

			caught: by(tests, "TestDamagedJournalMarksEveryCopy"),
		},
		{
			name: "simulated-journal-is-not-replayed", why: "S2: the simulator's power cuts reach the journal.",
			file: "storage/journal_replay.go",
			old:  "err = d.writeTail(k, t)",
			new:  "return nil",

			caught: by("cluster/tests/sim", "TestSeeds"),
		},
		{
			name: "simulated-journal-of-a-replica-is-not-replayed", why: "F2: a replica keeps what it has confirmed.",
			file: "storage/journal_replay.go",
			old:  "err = d.writeTail(k, t)",
			new:  "return nil",

			caught: by("cluster/tests/sim", "TestClusterSeeds"),
		},
		{
			name: "simulated-journal-ignores-voids", why: "F2: a replay would bring truncated batches back.",
			file: "storage/internal/journal/replay.go",
			old:  "delete(c.Tails, e.Key)",
			new:  "_ = c.Tails",

			caught: by("cluster/tests/sim", "TestClusterSeeds"),
		},
	}
}
