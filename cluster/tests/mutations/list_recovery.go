// SPDX-License-Identifier: Apache-2.0

package main

func storeRecoveryRules() []mutation {
	return []mutation{
		{
			name: "cover-a-longer-history",
			why:  "Retention would delete what was uploaded after a backup.",
			file: "broker/shard/lineage.go",
			old:  "return ok && to < end.Sequence",
			new:  "return ok && to <= end.Sequence",

			caught: by("broker/shard", "TestLineageCoversOnlyItsOwnSegments"),
		},
		{
			name: "recover-open-transactions",
			why:  "A commit would look for staged batches that no file has.",
			file: "broker/shard/seed.go",
			old:  "aborted = c.slots.abandon()",
			new:  "aborted = 1",

			caught: by("broker/shard", "TestSeedEndsTransactionsAndTheLastGeneration"),
		},
		{
			name: "recover-without-a-choice",
			why:  "A recovery would replace acknowledged records by itself.",
			file: "broker/internal/tiering/tierrecover/plan.go",
			old:  "case len(among) == 1:",
			new:  "case len(among) == 1, len(wanted) == 0:",

			caught: by("broker/internal/tiering/tierrecover", "TestOnlyTheOperatorChoosesBetweenRecords"),
		},
		{
			name: "recover-with-another-historys-start",
			why:  "The retention of new records would delete the recovered ones.",
			file: "broker/internal/tiering/tierrecover/plan.go",
			old:  "case start.Offset > fork.Offset:",
			new:  "case false:",

			caught: by("broker/internal/tiering/tierrecover", "TestOnlyATrimOfTheSameRecordsApplies"),
		},
		{
			name: "recover-another-historys-object",
			why:  "A missing object would be replaced by other records.",
			file: "broker/internal/tiering/tierrecover/history.go",
			old:  "if !h.Holds(o.last, o.end()) {",
			new:  "if false {",

			caught: by("broker/internal/tiering/tierrecover", "TestRowsComeFromOneHistory"),
		},
		{
			name: "recover-at-any-later-generation",
			why:  "A forced promotion would install the seed of an abandoned attempt.",
			file: "broker/internal/tiering/tierrecover/service.go",
			old:  "seed.generation == generation",
			new:  "seed.generation <= generation",

			caught: by("broker/internal/tiering/tierrecover", "TestASeedIsDueOnlyAtItsGeneration"),
		},
		{
			name: "recover-over-new-records",
			why:  "Records that arrive during a recovery would leave the log without consent.",
			file: "broker/internal/tiering/tierrecover/seed.go",
			old:  "if s.onlyUpTo == nil {",
			new:  "if true {",

			caught: by("cluster/tests/bubble", "TestRecoveryKeepsRecordsThatArriveMeanwhile"),
		},
		{
			name: "recover-with-followers",
			why:  "They could elect a leader, whose acknowledged records the recovery would abandon.",
			file: "controlplane/internal/coordinator/tier_recovery.go",
			old:  "case election.Isolated(a):",
			new:  "case true:",

			caught: by("cluster/tests/bubble", "TestRecoveryKeepsTheRecordsOfAnUnreportedLeader"),
		},
		{
			name: "recover-past-a-failed-read",
			why:  "One failed request would end the log an object early.",
			file: "broker/internal/tiering/tierrecover/history.go",
			old:  "if isGone(err) {",
			new:  "if err != nil {",

			caught: by("cluster/tests/bubble", "TestRecoveryFailsWhileAnObjectIsUnreadable"),
		},
		{
			name: "recover-without-accepting-the-loss",
			why:  "A broker that is only restarting would lose its newest records.",
			file: "broker/internal/tiering/tierrecover/prepare.go",
			old:  "case len(p.plan.Losses) > 0 && !p.order.Request.AcceptLoss:",
			new:  "case false:",

			caught: by("cluster/tests/bubble", "TestRecoverAShardWhoseBrokerIsDown"),
		},
		{
			name: "recover-from-another-owners-store",
			why:  "The owner would go on deleting the recovered objects.",
			file: "broker/internal/tiering/tierrecover/prepare.go",
			old:  "if !order.Request.DryRun {",
			new:  "if false {",

			caught: by("cluster/tests/bubble", "TestRecoveryNeedsTheClaim"),
		},
	}
}
