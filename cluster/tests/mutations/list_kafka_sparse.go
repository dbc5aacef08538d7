// SPDX-License-Identifier: Apache-2.0

package main

// kafkaSparseRules are the rules by which the listener keeps the offsets of an imported topic.
func kafkaSparseRules() []mutation {
	return []mutation{
		{
			name: "kafka-import-source-set-later",
			why:  "A broker that has not seen the change would give a producer the offsets of the source.",
			file: "wire/control/kafka.go",
			old:  "\tcase *p.ImportSource == \"\":\n\t\tl.ImportSource = \"\"\n",
			new:  "\tcase *p.ImportSource == \"\", !l.Importing():\n\t\tl.ImportSource = *p.ImportSource\n",

			caught: by("wire/control", "TestPatchOnlyEndsAnImport"),
		},
		{
			name: "kafka-import-ended-by-replacing-configs",
			why:  "A tool that sets a topic's configs would admit producers before the copy is complete.",
			file: "kafka/internal/admin/alter_configs.go",
			old:  "\tcase a.replace: //",
			new:  "\tcase a.replace && old == \"\": //",

			caught: by("cluster/tests/kafka", "TestImportSourceIsSetOnlyAtCreation"),
		},
		{
			name: "kafka-import-from-another-source",
			why:  "Two topics would be mixed into one.",
			file: "kafka/internal/produce/import.go",
			old:  "\tcase p.topic.ImportSource != tag.Source:",
			new:  "\tcase tag.Source == \"\":",

			caught: by("cluster/tests/kafka", "TestImportRefusesAWholeInvalidRequest"),
		},
		{
			name: "kafka-import-acknowledged-beyond-its-range",
			why:  "An importer would not learn that another has passed it.",
			file: "kafka/internal/produce/import.go",
			old:  "end < m.from || end > uint64(m.Next):\n\t\treturn last, false\n\tcase end == uint64(m.Next):",
			new:  "end < m.from:\n\t\treturn last, false\n\tcase end >= uint64(m.Next):",

			caught: by("cluster/tests/kafka", "TestImportStoresNothingTwice"),
		},
		{
			name: "kafka-import-skips-its-surplus-runs",
			why:  "The records after the runs of one attempt would become a skip.",
			file: "kafka/internal/records/sparse.go",
			old:  "x.until = min(x.until, x.first)",
			new:  "x.until = max(x.until, x.first)",

			caught: by("kafka/internal/records", "TestSplitStopsBeforeItsFirstSurplusRun"),
		},
		{
			name: "kafka-import-closes-a-gap",
			why:  "The records after a gap would get other offsets than in their source.",
			file: "kafka/internal/records/sparse.go",
			old:  "offset == x.next; continues",
			new:  "offset >= x.next; continues",

			caught: by("kafka/internal/records", "TestSparseBatchIsSplitAtGapsAndLimits"),
		},
		{
			name: "kafka-fetch-joins-runs-of-two-epochs",
			why:  "A consumer would not notice that a failover has lost its last records.",
			file: "kafka/internal/fetch/merge.go",
			old:  " || m.generation != generation",
			new:  "",

			caught: by("cluster/tests/kafka", "TestRunsBetweenSkipsShareABatchWithinAnEpoch"),
		},
	}
}
