// SPDX-License-Identifier: Apache-2.0

package main

func backupRules() []mutation { return append(copyRules(), storedCopyRules()...) }

func copyRules() []mutation {
	return []mutation{
		{
			name: "drop-segments-during-a-backup",
			why:  "Compaction would move live records past the end of the backup.",
			file: "storage/truncate.go",
			old:  "	seq = l.holds.limit(seq)\n",
			new:  "",

			caught: by("storage", "TestExportPostponesDeletion"),
		},
		{
			name: "standby-continue-a-diverged-copy",
			why:  "A standby would join two histories.",
			file: "broker/internal/replication/copyfeed/cursor.go",
			old:  "wire.BatchDigest(last) != c.from.Digest",
			new:  "len(last) == 0",

			caught: by("broker/internal/replication/copyfeed", "TestFeedContinuesOnlyAPrefix"),
		},
		{
			name: "standby-replace-a-forked-copy",
			why:  "A standby would delete the only copy of records that a restore has lost.",
			file: "broker/internal/replication/copyfeed/cursor.go",
			old:  "if !c.source.Lineage(v)",
			new:  "if false && !c.source.Lineage(v)",

			caught: by("broker/internal/replication/copyfeed", "TestFeedContinuesOnlyAPrefix"),
		},
		{
			name: "standby-treat-an-old-target-as-current",
			why:  "A promotion would report less than it has lost.",
			file: "transfer/standby/progress.go",
			old:  "p.quiet = p.reachedAt == stamp",
			new:  "p.quiet = true",

			caught: by("transfer/standby", "TestOnlyAShardWithNothingLeftTakesTheLinksTime"),
		},
		{
			name: "standby-complete-a-copy-without-its-objects",
			why:  "A standby would delete segments that its store lacks.",
			file: "transfer/standby/progress.go",
			old:  "if len(p.missing) > 0 &&",
			new:  "if false &&",

			caught: by("transfer/standby", "TestPointWaitsForItsObjects"),
		},
		{
			name: "standby-replace-a-copy-by-an-unfinished-one",
			why:  "A promoted cache would lack the keys that compaction has relocated.",
			file: "transfer/standby/progress.go",
			old:  "case files.First > files.Needed:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOldCopyStaysUntilTheNewOneIsWhole"),
		},
		{
			name: "standby-follow-a-restored-catalog",
			why:  "A standby would delete the logs that a backup lacks.",
			file: "transfer/standby/catalog.go",
			old:  "case next.Head.RestoredVersion != c.Head.RestoredVersion:",
			new:  "case false:",

			caught: by("transfer/standby", "TestOnlyALaterCatalogIsFollowed"),
		},
		{
			name: "back-up-across-a-truncation",
			why:  "A backup would mix the batches of two leaders.",
			file: "storage/export.go",
			old:  "err = l.checkEpoch(&began, err);",
			new:  "_ = began;",

			caught: by("storage", "TestExportFailsAfterTruncation"),
		},
		{
			name: "promote-an-undecided-transaction",
			why:  "A promoted standby would show records that the primary has aborted.",
			file: "kafka/reconcile/partition.go",
			old:  "s.Number}] != batch.SlotCommitted {",
			new:  "s.Number}] == batch.SlotAborted {",

			caught: by("kafka/reconcile", "TestEveryCombinationOfPrefixesIsCompletedOrNamed"),
		},
	}
}
