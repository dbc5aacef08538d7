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
	}
}
