// SPDX-License-Identifier: Apache-2.0

package main

// tierRules are the rules that keep a tiered log's records in at least one tier.
func tierRules() []mutation {
	const (
		core  = "broker/shard"
		host  = "broker/host"
		sim   = "cluster/tests/sim"
		tier  = core + "/tier.go"
		sweep = "broker/internal/tiering/tierwrite/plan.go"
		read  = "broker/internal/reading/shardlog/read.go"

		survive = "TestTieredStreamsSurviveTheirLeaders"
		forced  = "TestForcedPromotionKeepsTheArchive"
	)
	return []mutation{
		{
			name: "tiered-file-is-deleted-without-a-row", why: "S11: its records would be in neither tier.",
			file: tier, old: "!due || !c.log.hasRow(s) ||", new: "!due ||",
			caught: by(core, "TestLocalLimitsDeleteOnlyFilesWithACommittedRow"),
		},
		{
			name: "tiered-staged-batch-leaves-the-disk", why: "S2: the commit of its transaction would find it deleted.",
			file: tier, old: " || !c.mayDeleteBelow(next.BaseSequence) {", new: " {",
			caught: by(core, "TestStagedBatchesStayLocal"),
		},
		{
			name: "tiered-local-start-commits-by-the-ack-setting", why: "R19: a failover could lose the row of a deleted file.",
			file: core + "/durability.go", old: "if m.sequence >= d.permanent() {", new: "if m.local == (LogStart{}) && m.sequence >= d.permanent() {",
			caught: by(core, "TestLocalStartNeedsAFlushedMajorityInEveryMode"),
		},
		{
			name: "tiered-checkpoint-omits-pending-rows", why: "S11: the next leader would lack the row of a deleted file.",
			file: tier, old: "\t\tadd(p.row)\n", new: "\t\t_ = p\n",
			caught: by(core, "TestCheckpointHoldsPendingRowsAndStarts"),
		},
		{
			name: "tiered-row-survives-its-rollback", why: "S11: a file would be deleted for a row that is not in the log.",
			file: core + "/sequencer.go", old: "\tseq.tier.cut(at)\n", new: "",
			caught: by(core, "TestRowsAndTheLocalStartAreRolledBack"),
		},
		{
			name: "tiered-limits-see-only-the-files", why: "S11: passing the oldest file would delete the whole archive.",
			file: tier, old: "all := c.log.bothTiers(tick.Segments)", new: "all := tick.Segments",
			caught: by(core, "TestLimitsCoverBothTiersAndCountEachSegmentOnce"),
		},
		{
			name: "tiered-missing-files-move-the-log-start", why: "S11: the sweep would delete the archive after a forced promotion.",
			file: core + "/start.go", old: "\tcase c.log.tiered():\n", new: "\tcase false:\n",
			caught: by(sim, forced),
		},
		{
			name: "tiered-leader-takes-the-archive-for-damage", why: "R6: no tiered shard would open again.",
			file: "broker/internal/shards/leader/open.go", old: "s.core.View().LocalStart()", new: "s.core.View().Start",
			caught: by(host, "TestTieredFilesMustReachBackToTheLocalStart"),
		},
		{
			name: "tiered-repair-takes-the-archive-for-a-gap", why: "S11: a repair would report and record the archive as lost.",
			file: "storage/missing.go", old: "start.Sequence, local.Sequence)", new: "start.Sequence)",
			caught: by("storage/inspect", "TestRepairOfATieredLogLeavesItsArchive"),
		},
		{
			name: "tiered-sweep-deletes-a-row-that-the-start-is-in", why: "S11: the records after the start would be lost.",
			file: sweep, old: "case name.To <= f.start:", new: "case name.From < f.start:",
			caught: by(sim, survive),
		},
		{
			name: "tiered-sweep-deletes-objects-without-a-row", why: "S11: after a forced promotion they may be the only copy.",
			file: sweep, old: "!inHistory:\n\t\t\tplan.strays = append(plan.strays,", new: "!inHistory:\n\t\t\tplan.remove = append(plan.remove,",
			caught: by("broker/internal/tiering/tierwrite", "TestSweepRemovesOnlyWhatTheStartHasPassed"),
		},
		{
			name: "tiered-read-takes-the-archive-for-deleted", why: "S2: readers would skip acknowledged records, or retry forever.",
			file: read, old: "if m == nil || seq < m.Start.Sequence {", new: "if m == nil || seq < m.LocalStart.Sequence {",
			caught: by(sim, survive),
		},
		{
			name: "tiered-time-search-sees-only-the-files", why: "S11: a trim by time would delete the whole archive.",
			file: read, old: "if !dropped && offset > files.State().StartOffset {", new: "if !dropped {",
			caught: by(host, "TestTrimByTimeIsExactInTheArchive"),
		},
		{
			name: "tiered-run-expires-with-its-first-message", why: "Messages in the store would expire before their TTL has ended.",
			file: "broker/group/timed_runs.go", old: "max(last.Expires, m.Expires)", new: "min(last.Expires, m.Expires)",
			caught: by("broker/group", "TestTierIndexExpiresNothingEarlyAndEverythingAtLast"),
		},
	}
}
