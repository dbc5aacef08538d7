// SPDX-License-Identifier: Apache-2.0

package main

// processorLossRules concern how a processor notices and passes losses, and undoes a failed record.
func processorLossRules() []mutation {
	const core = "client/internal/process"
	return []mutation{
		{
			name: "give-a-processor-sequences-without-random-bits",
			why:  "After a state has lost a commit, a new batch would pass for that commit's duplicate.",
			file: core + "/checkpoint.go",
			old:  "random&(1<<randomBits-1)",
			new:  "random&0",

			caught: by(core, "TestStateThatHasLostCommitsBlocks"),
		},
		{
			name: "never-audit-a-processors-outputs",
			why:  "An output that has lost its tail and gets no further effects would go unnoticed.",
			file: core + "/owner.go",
			old:  "case o.unaudited >= auditTicks:",
			new:  "case false:",

			caught: by(core, "TestOutputThatHasLostEffectsBlocksWithoutFurtherEffects"),
		},
		{
			name: "block-a-processor-on-an-unconfirmed-mismatch",
			why:  "A zombie would report its successor's effects as a loss.",
			file: core + "/owner.go",
			old:  "case r.Entries[0].Version != l.version:",
			new:  "case false:",

			caught: by(core, "TestZombieNeitherCommitsNorBlocks"),
		},
		{
			name: "trust-a-checkpoint-that-is-ahead-of-a-cut",
			why:  "A processor would skip the records that have replaced lost ones.",
			file: core + "/input.go",
			old:  "at.Generation < r.Generation",
			new:  "false",

			caught: by(core, "TestStateAheadOfACutInputBlocks"),
		},
		{
			name: "infer-a-cut-from-expired-records",
			why:  "An ordinary failover after expired records would block a processor.",
			file: core + "/input.go",
			old:  "case r.Offset < at.Offset:",
			new:  "case true:",

			caught: by(core, "TestBrokerDecidesOnACheckpointAfterExpiredRecords"),
		},
		{
			name: "commit-increments-that-must-fail",
			why:  "A destination would refuse a committed batch for ever.",
			file: core + "/counters.go",
			old:  "if t.after(e).invalid {",
			new:  "if false {",

			caught: by(core, "TestNoBatchHasAnIncrementThatMustFail"),
		},
		{
			name: "delete-a-processor-without-marking-its-definition",
			why:  "After an interrupted deletion, a processor would apply every record again.",
			file: "client/process_operator.go",
			old:  "deleting.Deleting = true",
			new:  "deleting.Deleting = false",

			caught: by("cluster/tests/processors", "TestInterruptedDeletionOnlyContinues"),
		},
		{
			name: "let-a-resume-cover-other-mismatches",
			why:  "A resume would accept a loss that the operator has not seen.",
			file: core + "/block.go",
			old:  "return !slices.Contains(b.Mismatches, m)",
			new:  "return false",

			caught: by(core, "TestAcceptedLossCoversOnlyItsBlock"),
		},
		{
			name: "reset-a-processor-without-marking-its-checkpoints",
			why:  "After an interrupted reset, a processor would continue with some states missing.",
			file: core + "/reset.go",
			old:  "next.Resetting = true",
			new:  "next.Resetting = false",

			caught: by(core, "TestInterruptedResetBlocks"),
		},
		{
			name: "keep-the-changes-of-a-rejected-record",
			why:  "A rejected record would change the state, or undo the records before it.",
			file: core + "/round.go",
			old:  "if f != nil && s.touched && !o.round.careful {",
			new:  "if false {",

			caught: by(core, "TestRejectionsRepeatARoundAtMostOnce"),
		},
	}
}
