// SPDX-License-Identifier: Apache-2.0

package main

func standbyDeletionRules() []mutation {
	return []mutation{
		{
			name: "offer-only-the-gaps-of-this-copy",
			why:  "A standby that was down during a cluster's repair would delete the keys that it has lost.",
			file: "broker/internal/replication/copyfeed/feed.go",
			old:  "if v.Repairs != listed &&",
			new:  "if false &&",

			caught: by("transfer/standby", "TestStandbyKeepsWhatANewLeaderNeverHad"),
		},
		{
			name: "trust-the-keys-of-a-repaired-log",
			why:  "A cache would list keys that it cannot read, and a standby could not bring them back.",
			file: "broker/internal/indexes/shardkeys/snapshots.go",
			old:  "case k.repairedWithin(b.From, meta.Sequence):",
			new:  "case false:",

			caught: by("cluster/tests/bubble", "TestCacheForgetsKeysThatARepairHasDeleted"),
		},
		{
			name: "standby-drop-a-segment-before-its-object",
			why:  "A standby would delete records of which it has no other copy.",
			file: "transfer/standby/progress.go",
			old:  "return min(leaders, p.missing[0].From)",
			new:  "return leaders",

			caught: by("transfer/standby", "TestSegmentStaysUntilItsObjectHasArrived"),
		},
		{
			name: "standby-follow-a-repair",
			why:  "Compaction on the primary would delete the only copy of the keys that it has lost.",
			file: "transfer/standby/shard.go",
			old:  "if s.holds(r[0], r[1]) {",
			new:  "if false {",

			caught: by("transfer/standby", "TestStandbyKeepsKeysThatARepairHasDeleted"),
		},
		{
			name: "standby-follow-a-start-in-a-checkpoint",
			why:  "A standby would delete the segments that its primary has lost.",
			file: "transfer/shardcopy/writer.go",
			old:  "if repeated > decided &&",
			new:  "if false &&",

			caught: by("transfer/standby", "TestStandbyKeepsASegmentThatIsMissingWithoutAGap"),
		},
		{
			name: "standby-delete-on-the-leaders-word",
			why:  "A leader that is wrong about its start would make the standby delete live records.",
			file: "transfer/shardcopy/writer.go",
			old:  "start := min(localStart, w.stable.Needed)",
			new:  "start := localStart",

			caught: by("transfer/shardcopy", "TestOnlyTheCopysOwnEntriesMoveItsStart"),
		},
		{
			name: "standby-follow-a-forked-catalog",
			why:  "A standby would replace the keys and settings that a snapshot lacks.",
			file: "transfer/standby/catalog.go",
			old:  "case next.history.Forked:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOnlyAMarkedLogCountsAsDeleted"),
		},
		{
			name: "standby-take-absence-for-deletion",
			why:  "A promotion would lack a log that the primary has lost.",
			file: "transfer/standby/catalog.go",
			old:  "if !d.Marked {",
			new:  "if false {",

			caught: by("transfer/standby", "TestOnlyAMarkedLogCountsAsDeleted"),
		},
		{
			name: "standby-erase-an-unmarked-log",
			why:  "A standby would erase the only copy of a log.",
			file: "transfer/standby/upkeep.go",
			old:  "if unmarked[s.ref.Log] {",
			new:  "if false {",

			caught: by("transfer/standby", "TestOnlyAMarkedLogIsErased"),
		},
		{
			name: "standby-erase-a-deleted-log-early",
			why:  "An operator could not bring back a log that was deleted by mistake.",
			file: "transfer/standby/upkeep.go",
			old:  "time.Since(d.At) >= f.KeepDeleted",
			new:  "true",

			caught: by("transfer/standby", "TestStandbyErasesALogThatWasDeletedInItsAbsence"),
		},
		{
			name: "standby-resync-without-consent",
			why:  "A promotion would lack the records that the primary has lost.",
			file: "transfer/standby/upkeep.go",
			old:  "s.diverged && slices.Contains(requested, s.ref):",
			new:  "s.diverged || slices.Contains(requested, s.ref):",

			caught: by("transfer/standby", "TestStandbyKeepsASegmentThatARepairHasGivenUp"),
		},
		{
			name: "mark-a-spared-log-as-deleted",
			why:  "A standby would erase a log that a merge has only left out.",
			file: "controlplane/internal/store/history.go",
			old:  "if !slices.Contains(c.Spared, id) {",
			new:  "if true {",

			caught: by("controlplane/internal/store", "TestDeletionMarksOutliveTheirCommits"),
		},
		{
			name: "standby-trim-a-cache-ahead",
			why:  "A full standby would delete keys before it has their relocated copies.",
			file: "transfer/standby/space.go",
			old:  "case keyed:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOnlyATrimIsFollowedAhead"),
		},
		{
			name: "standby-trim-relocated-messages-ahead",
			why:  "A full standby would delete messages before it has their relocated copies.",
			file: "transfer/standby/space.go",
			old:  "case offer.Earliest < offer.StartOffset:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOnlyATrimIsFollowedAhead"),
		},
		{
			name: "standby-trim-a-loss-ahead",
			why:  "A full standby would delete the segments that a forced promotion has lost.",
			file: "transfer/standby/space.go",
			old:  "case offer.LastLoss > generation:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOnlyATrimIsFollowedAhead"),
		},
		{
			name: "standby-trim-by-another-history",
			why:  "A full standby would follow the trim of a restored primary.",
			file: "transfer/standby/shard.go",
			old:  "if e.Kind != wire.FeedEnded && e.Kind != wire.FeedDiverged {",
			new:  "if true {",

			caught: by("transfer/standby", "TestFullStandbyIgnoresTheTrimOfAnotherHistory"),
		},
		{
			name: "standby-cut-an-unfinished-copy",
			why:  "A promotion would erase batches that the primary may have lost.",
			file: "transfer/shardcopy/excess.go",
			old:  "if pos < r.Size {",
			new:  "if true {",

			caught: by("transfer/standby", "TestFullStandbyIsPromoted"),
		},
	}
}
