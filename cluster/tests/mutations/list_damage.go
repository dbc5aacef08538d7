// SPDX-License-Identifier: Apache-2.0

package main

// damageRules keep the healing of a damaged copy from deleting or inventing records.
func damageRules() []mutation {
	const rules = "storage/internal/lostcopy"
	return []mutation{
		{
			name: "repair-deletes-the-rest-of-the-newest-segment",
			why:  "R9: one damaged batch would cost every later acknowledged record.",
			file: "storage/inspect/plan.go",
			old:  "for s.cut != nil && p.lacksCheckpoint() {",
			new:  "for p.lacksCheckpoint() {",

			caught: by("cluster/tests/bubble", "TestRepairKeepsWhatADamagedNodeHasAcknowledged"),
		},
		{
			name: "known-damage-seals-nothing",
			why:  "R9: the state in a damaged control batch would be lost, although the running shard has it.",
			file: "broker/internal/shards/leader/round.go",
			old:  "s.sealDamaged(r.Now)",
			new:  "_ = s.sealDamaged",

			caught: by("cluster/tests/bubble", "TestKnownDamageSealsTheSegment"),
		},
		{
			name: "repair-prefers-an-imitation",
			why:  "R9: bytes in a damaged record would replace the intact batches after it.",
			file: "storage/inspect/runs.go",
			old:  "return r.atEnd || r.end-r.pos > size",
			new:  "return size == 0",

			caught: by("storage/inspect", "TestRepairTakesNoRecordForABatch"),
		},
		{
			name: "repair-searches-a-damaged-body",
			why:  "R9: a publisher's bytes could become batches of the log.",
			file: "storage/inspect/runs.go",
			old:  "if size > 0 {",
			new:  "if size > 0 && false {",

			caught: by("storage/inspect", "TestRepairSkipsTheBodyOfADamagedBatch"),
		},
		{
			name: "repair-leaves-a-group-waiting",
			why:  "R9: a group would count a relocated message that a repair has deleted, for ever.",
			file: "broker/shard/salvage.go",
			old:  "s.settleDeleted(first.AppendTime)",
			new:  "_ = s.settleDeleted",

			caught: by("cluster/tests/bubble", "TestGroupForgetsARelocatedMessageThatARepairHasDeleted"),
		},
		{
			name: "repair-keeps-rows-after-damage",
			why:  "R9: one damaged row would cost its whole segment.",
			file: "broker/shard/salvage.go",
			old:  "c.log.tier = tier",
			new:  "_ = tier",

			caught: by("broker/shard", "TestSalvageLeavesNoHoleBetweenRows"),
		},
		{
			name: "prune-a-copy-of-another-history",
			why:  "S11: the old copy may have the only records that a forced promotion lost.",
			file: rules + "/lostcopy.go",
			old:  "s.differs = b != s.Anchor",
			new:  "_ = b",

			caught: by("cluster/tests/bubble", "TestLargeAbandonedCopyKeepsWhatThePromotionLost"),
		},
		{
			name: "prune-what-a-repair-deleted",
			why:  "S11: the old copy may have the batches of the new one's gap.",
			file: rules + "/lostcopy.go",
			old:  "case slices.ContainsFunc(h.Gaps, inGap):",
			new:  "case slices.ContainsFunc(h.Gaps[:0], inGap):",

			caught: by(rules, "TestOnlySegmentsThatTheNewCopyHasCommittedAreRedundant"),
		},
		{
			name: "share-the-gap-of-one-of-several-copies",
			why:  "F1: a repaired member would vote without the batches that it confirmed.",
			file: "broker/internal/disk/repair/gaps.go",
			old:  "case onlyCopy:",
			new:  "case true:",

			caught: by("cluster/tests/bubble", "TestRepairedMemberIsRebuilt"),
		},
		{
			name: "follow-a-clock-that-no-other-confirms",
			why:  "F12: a broker that starts alone would expire records by its own clock.",
			file: "broker/internal/clock/timekeeper/timekeeper.go",
			old:  "	if len(clocks) == 1 {\n",
			new:  "	if false {\n",

			caught: by("broker/host", "TestBrokerThatStartsAloneExpiresNothingByItsClock"),
		},
	}
}
