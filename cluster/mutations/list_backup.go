// SPDX-License-Identifier: Apache-2.0

package main

func backupRules() []mutation {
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
			name: "back-up-across-a-truncation",
			why:  "A backup would mix the batches of two leaders.",
			file: "storage/export.go",
			old:  "err = l.checkEpoch(&began, err);",
			new:  "_ = began;",

			caught: by("storage", "TestExportFailsAfterTruncation"),
		},
		{
			name: "reuse-generations-after-a-restore",
			why:  "Readers notice lost records only by a generation that is new.",
			file: "controlplane/restore.go",
			old:  "max(stored+minSkip, uint64(max(now.UnixMicro(), 0)))",
			new:  "0",

			caught: by("cluster/e2e", "TestRestoreSingleNode"),
		},
	}
}
