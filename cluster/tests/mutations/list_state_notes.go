// SPDX-License-Identifier: Apache-2.0

package main

// stateNoteRules are the rules that keep a state note true.
func stateNoteRules() []mutation {
	const use, renew, core = "storage/state_note.go", "storage/state_note_renew.go", "broker/shard/note.go"
	return []mutation{
		{
			name: "state-note-of-another-history",
			why:  "After an earlier release has rewritten the segment, a shard would get the state of discarded batches.",
			file: use,
			old:  " || !bytes.Equal(last, n.Last)",
			new:  " || len(last) == 0",

			caught: by("storage", "TestStaleNoteIsUsedOnlyIfTheSegmentsMatch"),
		},
		{
			name: "state-note-without-its-checksum",
			why:  "A damaged note would become the shard's state.",
			file: "storage/internal/statenote/statenote.go",
			old:  "case checksum(data[:end]) != le.Uint32(data[end:]):",
			new:  "case false:",

			caught: by("storage", "TestUnusableNoteCostsOneFullScan"),
		},
		{
			name: "state-note-of-other-settings",
			why:  "A note made under a shorter dedup window would lack ids that still count.",
			file: use,
			old:  "n.Basis != basis || ",
			new:  "",

			caught: by("storage", "TestUnusableNoteCostsOneFullScan"),
		},
		{
			name: "state-note-despite-a-cut",
			why:  "The batches that a cut discards would stay in the log.",
			file: use,
			old:  " || r.l.o.CutTo != nil || r.cut != nil",
			new:  "",

			caught: by("storage", "TestUnusableNoteCostsOneFullScan"),
		},
		{
			name: "state-note-over-a-torn-tail",
			why:  "A torn tail would stay in the log as damage.",
			file: use,
			old:  " || !intactFrom(r.file, n.Index, max(floor, n.Last.Flushed()))",
			new:  "",

			caught: by("storage", "TestHoleInUnflushedBatchesBeforeTheNoteIsATornTail"),
		},
		{
			name: "state-note-of-unflushed-batches",
			why:  "A power cut could leave a hole before the note.",
			file: renew,
			old:  "r.view.Size = s.unflushed.from",
			new:  "r.view.Size = s.Size",

			caught: by("storage", "TestNoteEndsBeforeUnflushedBatchesAndAnnouncements"),
		},
		{
			name: "state-note-after-a-truncation",
			why:  "A renewal would install the state of truncated batches.",
			file: renew,
			old:  " || l.epoch != r.view.epoch",
			new:  "",

			caught: by("storage", "TestOvertakenRenewalWritesNothing"),
		},
		{
			name: "state-note-renamed-before-its-flush",
			why:  "A power cut would cost a full scan.",
			file: renew,
			old:  "err = f.Sync()",
			new:  "err = nil",

			caught: by("storage", "TestPowerCutAtAnyCallLeavesATrueNote"),
		},
		{
			name: "state-note-ends-on-an-announcement",
			why:  "The calls of the next batch would have no outcome.",
			file: core,
			old:  "case batch.Calls, batch.Dropped,",
			new:  "case batch.Dropped,",

			caught: by("broker/shard", "TestNoteKeepsCallsAndTheirDeadlines"),
		},
		{
			name: "state-note-hides-damage",
			why:  "R6: a restart would forget damage that a read has found in the newest segment.",
			file: "broker/internal/replication/replicaloop/log.go",
			old:  "disk.DiscardNote()",
			new:  "_ = disk",

			caught: by("broker/host", "TestFoundDamageRemovesTheNote"),
		},
		{
			name: "simulated-state-note-without-segment-stats",
			why:  "The segment would grow without bound, and retention would not see its records.",
			file: core,
			old:  "bytes: x.SegmentBytes, ",
			new:  "",

			caught: by("cluster/tests/sim", "TestStateNotesSurviveRestarts"),
		},
		{
			name: "simulated-state-note-unused",
			why:  "A failover would read the whole newest segment.",
			file: "broker/internal/replication/replicaloop/lead.go",
			old:  "Basis: r.noteBasis(settings), ",
			new:  "",

			caught: by("cluster/tests/sim", "TestStateNotesSurviveTheirLeaders"),
		},
		{
			name:   "note-headers-outlast-a-truncation",
			why:    "The note would describe batches that are no longer in the log.",
			file:   "storage/truncate.go",
			old:    "s.headers = nil // other",
			new:    "// other",
			caught: by("storage", "TestTruncationForgetsTheRememberedHeaders"),
		},
		{
			name:   "note-from-the-header-of-a-batch-with-a-dedup-id",
			why:    "The replay reads that id from the first record.",
			file:   "broker/shard/note.go",
			old:    "header.HasIDs() || ",
			new:    "",
			caught: by("cluster/tests/sim", "TestStateNotesSurviveRestarts"),
		},
	}
}
