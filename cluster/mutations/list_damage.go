// SPDX-License-Identifier: Apache-2.0

package main

// damageRules keep the healing of a damaged copy from deleting or inventing records.
func damageRules() []mutation {
	const rules = "storage/internal/lostcopy"
	return []mutation{
		{
			name: "prune-a-copy-of-another-history",
			why:  "S11: the old copy may have the only records that a forced promotion lost.",
			file: rules + "/lostcopy.go",
			old:  "s.differs = b != s.Anchor",
			new:  "_ = b",

			caught: by("cluster/bubble", "TestLargeAbandonedCopyKeepsWhatThePromotionLost"),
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
			file: "broker/internal/repair/gaps.go",
			old:  "case onlyCopy:",
			new:  "case true:",

			caught: by("cluster/bubble", "TestRepairedMemberIsRebuilt"),
		},
		{
			name: "follow-a-clock-that-no-other-confirms",
			why:  "F12: a broker that starts alone would expire records by its own clock.",
			file: "broker/internal/timekeeper/timekeeper.go",
			old:  "	if len(clocks) == 1 {\n",
			new:  "	if false {\n",

			caught: by("broker/host", "TestBrokerThatStartsAloneExpiresNothingByItsClock"),
		},
	}
}
