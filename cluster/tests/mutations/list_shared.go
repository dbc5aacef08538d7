// SPDX-License-Identifier: Apache-2.0

package main

// independentBatchRules are the leader's rules for batches whose records it decides one by one.
func independentBatchRules() []mutation {
	return []mutation{
		{
			name: "store-an-id-twice-in-one-batch",
			why:  "R17: a record must see the earlier winners of its batch.",
			file: "broker/shard/independent_decision.go",
			old:  "*idCell != 0 {",
			new:  "false {",

			caught: by("broker/shard", "TestIndependentRecordsAreDecidedInOrder"),
		},
		{
			name: "let-two-records-of-a-batch-win-one-version",
			why:  "R16: a condition must see the earlier winners of its batch.",
			file: "broker/shard/independent_decision.go",
			old:  "\tcase winner == 0:",
			new:  "\tcase true:",

			caught: by("broker/shard", "TestIndependentRecordsAreDecidedInOrder"),
		},
		{
			name: "forget-the-fates-of-a-stored-batch",
			why:  "S7: the retry's losers would be acknowledged as winners.",
			file: "broker/shard/producers.go",
			old:  "fates: b.Fates(),",
			new:  "fates: b.Fates()[:0],",

			caught: by("broker/shard", "TestRetryGetsTheSameWinners"),
		},
		{
			name: "leave-the-fates-out-of-a-checkpoint",
			why:  "S7: the next leader would acknowledge the retry's losers as winners.",
			file: "broker/shard/producers.go",
			old:  "fates, ok := e.Fates(); ok {",
			new:  "fates, ok := e.Fates(); ok && false {",

			caught: by("broker/shard", "TestRetryGetsTheSameWinners"),
		},
		{
			name: "report-losers-with-an-early-ack",
			why:  "A rollback would make their outcomes false.",
			file: "broker/shard/publish.go",
			old:  "if len(x.losers) > 0 || p.isKept() {",
			new:  "if false {",

			caught: by("broker/shard", "TestLosersWaitForTheCommit"),
		},
		{
			name: "report-a-duplicate-of-a-pending-record",
			why:  "R17: the original may still be rolled back.",
			file: "broker/shard/independent_decision.go",
			old:  "max(d.dependsOn, was.base+1)",
			new:  "max(d.dependsOn, 0)",

			caught: by("broker/shard", "TestLosersWaitForTheCommit"),
		},
		{
			name: "report-a-pending-version-to-a-loser",
			why:  "R16: the record with that version may still be rolled back.",
			file: "broker/shard/independent_decision.go",
			old:  "max(d.dependsOn, dependsOn)",
			new:  "max(d.dependsOn, min(dependsOn, 0))",

			caught: by("broker/shard", "TestLosersWaitForTheCommit"),
		},
		{
			name: "repeat-the-losers-of-a-pending-batch",
			why:  "S2: the winners may still be rolled back.",
			file: "broker/shard/independent.go",
			old:  "\td.dependsOn = end\n",
			new:  "\td.dependsOn = 0\n",

			caught: by("broker/shard", "TestRetryWithLosersWaitsForItsOriginal"),
		},
		{
			name: "report-a-later-record-as-a-retrys-original",
			why:  "R17: that record has reused an expired id, and may be pending.",
			file: "broker/shard/independent.go",
			old:  "|| x.Value >= end\n",
			new:  "|| false\n",

			caught: by("broker/shard", "TestRetryReportsWhatIsForgotten"),
		},
		{
			name: "refuse-a-key-because-of-pending-keys",
			why:  "The keys that fill the cache may still be rolled back.",
			file: "broker/shard/independent_decision.go",
			old:  "max(d.dependsOn, k.fullUntil())",
			new:  "max(d.dependsOn, 0)",

			caught: by("broker/shard", "TestTooManyKeysWaitsForPendingKeys"),
		},
		{
			name: "report-an-unmatched-loser-before-the-groups-commit",
			why:  "Q21: the deletion of its group may still be rolled back.",
			file: "broker/shard/independent.go",
			old:  "if d.readsControl && !p.fenced {",
			new:  "if false {",

			caught: by("broker/shard", "TestUnmatchedLoserWaitsForPendingGroups"),
		},
		{
			name: "commit-a-refused-loser-without-a-majority",
			why:  "R26: after a failover, a late attempt could store the record.",
			file: "broker/shard/independent.go",
			old:  "&& slices.ContainsFunc(losers, Loser.isRefusal) {",
			new:  "&& false {",

			caught: by("broker/shard", "TestRefusedLoserNeedsAMajorityUnderWeakAcks"),
		},
		{
			name: "store-an-independent-batch-in-format-9",
			why:  "The previous release could not open the log.",
			file: "broker/shard/independent.go",
			old:  "case !c.cfg.SharedIDs:",
			new:  "case false:",

			caught: by("broker/shard", "TestIndependentBatchWaitsForTheFormat"),
		},
	}
}
