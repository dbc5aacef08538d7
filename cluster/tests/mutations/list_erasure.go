// SPDX-License-Identifier: Apache-2.0

package main

// erasureRules are the rules of compaction on request and by the longest lag. Breaking one of the first six loses
// data, and breaking another falsely reports data as erased.
func erasureRules() []mutation {
	const bubble = "cluster/tests/bubble"
	return []mutation{
		{
			name: "erase-without-keeping-its-space", why: "Writers would take the space, and the step's copies would free nothing.",
			file: "broker/internal/shards/compaction/budget.go", old: "r.promised = need.Disk + need.Disk/marginShare", new: "r.promised = 0",
			caught: by("cluster/tests/bubble", "TestWritersCannotTakeTheSpaceOfARunningErasure"),
		},
		{
			name: "erase-into-a-followers-reserve", why: "A follower with less space than its leader would fill, and stay full.",
			file: "broker/internal/replication/replicaloop/member_lead.go", old: "ReportFollowers(followers.LeastSpare,", new: "ReportFollowers(1<<62,",
			caught: by("cluster/tests/bubble", "TestErasureWaitsForAFollowerThatIsShortOfSpace"),
		},
		{
			name: "erase-while-a-follower-is-absent", why: "The follower would fill its disk when it returns.",
			file: "broker/internal/replication/replicaloop/member_lead.go", old: "followers.Absent)", new: `"")`,
			caught: by(bubble, "TestErasureWaitsForAFollowerThatIsAbsent"),
		},
		{
			name: "erase-journal-frames-that-a-replay-needs",
			why:  "The journal may have the only copy of acknowledged batches.",
			file: "storage/journal_erase.go", old: "case r.Start < end:", new: "case false:",
			caught: by("storage/storagetest", "TestJournalKeepsTheOnlyCopyOfABatch"),
		},
		{
			name: "erase-journal-from-before-its-head",
			why:  "Frames that were written during the erasure would be zeroed.",
			file: "storage/journal_erase.go", old: "max(j.erased, r.Head)", new: "j.erased",
			caught: by("storage/storagetest", "TestErasureSparesTheFramesThatArriveMeanwhile"),
		},
		{
			name: "erase-relocated-messages-before-their-age",
			why:  "A requested compaction would make the age limit delete young messages.",
			file: "broker/shard/erasure.go", old: "if now-p.Time > c.cfg.MaxAge.Microseconds() {", new: "if true {",
			caught: by(bubble, "TestCompactDoesNotRestartTheAgeOfMessages"),
		},
		{
			name: "erase-young-messages-with-the-age-of-older-ones",
			why:  "The age of one segment would apply to every relocated message.",
			file: "broker/shard/erasure.go", old: "aged = min(p.Offset, start.Offset)", new: "aged = start.Offset",
			caught: by(bubble, "TestCompactDoesNotRestartTheAgeOfMessages"),
		},
		{
			name: "erase-by-the-lag-of-a-stale-catalog",
			why:  "The lag may have been raised or removed, to keep the history.",
			file: "broker/shard/erasure.go", old: "c.cfg.Cleanup.MaxLag == 0 || tick.StaleLimits ||", new: "c.cfg.Cleanup.MaxLag == 0 ||",
			caught: by("broker/shard", "TestStaleCatalogSuspendsTheLongestLag"),
		},
		{
			name: "erase-expired-messages-that-a-group-has",
			why:  "The group may make dead letters of them.",
			file: "broker/shard/compact.go", old: " && !held(r.Offset) {", new: " && held != nil {",
			caught: by(bubble, "TestExpiredMessagesThatNoGroupSelectsAreErased"),
		},
		{
			name: "erase-nothing-in-the-journal",
			why:  "The journal's freed frames would keep the deleted values.",
			file: "broker/host/erase.go", old: "h.store.EraseJournal(ctx)", new: "ctx.Err()",
			caught: by(bubble, "TestCompactErasesSegmentsAndJournals"),
		},
		{
			name: "erase-no-snapshot-of-the-keys",
			why:  "A stale snapshot would keep the deleted keys.",
			file: "storage/keyindex/file.go", old: "case err != nil || m.Sequence < start:", new: "case err != nil && m.Sequence < start:",
			caught: by(bubble, "TestSnapshotOfTheKeysIsErased"),
		},
		{
			name: "erase-without-the-word-of-every-broker",
			why:  "A broker that is down, behind or of an earlier release would count as erased.",
			file: "controlplane/api/dataplane.go", old: `if erased.Pending != "" {`, new: "if false {",
			caught: by(bubble, "TestCompactWaitsForAFormerReplicaThatIsDown"),
		},
		{
			name: "erase-nothing-before-a-trimmed-start",
			why:  "Trimmed messages would stay in the oldest segment.",
			file: "broker/shard/erasure.go", old: "ev.Found.End = max(ev.Found.End, ev.Range.From.Sequence)", new: "",
			caught: by(bubble, "TestCompactErasesATrimmedPartOfASegment"),
		},
	}
}
