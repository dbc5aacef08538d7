// SPDX-License-Identifier: Apache-2.0

package main

// dedupIDRules concern what makes a record a duplicate, and the sums that are remembered with ids.
func dedupIDRules() []mutation {
	const (
		table  = "broker/shard/dedup.go"
		anyKey = "broker/shard/dedup_any_key.go"
		sums   = "broker/shard/dedup_sums.go"
		tests  = "broker/shard"
	)
	return []mutation{
		{
			name: "ignore-the-key-of-a-dedup-id",
			why:  "R17: a record with another key would be acknowledged and dropped.",
			file: table,
			old:  "	if t.cfg.SharedIDs {\n",
			new:  "	if false {\n",

			caught: by(tests, "TestDedupComparesIDAndKey"),
		},
		{
			name: "compare-keys-before-the-raise",
			why:  "Release 0.14 could not read the checkpoint.",
			file: table,
			old:  "	if t.cfg.SharedIDs {\n",
			new:  "	if true {\n",

			caught: by(tests, "TestDedupIgnoresKeysBeforeTheRaise"),
		},
		{
			name: "forget-the-dedup-ids-of-an-old-checkpoint",
			why:  "R17: after the raise, a duplicate would be stored.",
			file: table,
			old:  "if t.texts == nil && t.anyKey == 0 {",
			new:  "if t.texts == nil {",

			caught: by(tests, "TestDedupIDsOutlastTheRaise"),
		},
		{
			name: "lagging-leader-ignores-a-shared-batch",
			why:  "R17: it would drop a record with another key after the raise.",
			file: table,
			old:  "b.Attributes()&(batch.AttrIDs|batch.AttrLosers) != 0",
			new:  "false",

			caught: by(tests, "TestLaggingLeaderComparesKeys"),
		},
		{
			name: "leave-the-sums-out-of-a-checkpoint",
			why:  "C3: after a compaction and a restart, a repeated increment would get no sum.",
			file: table,
			old:  "	return append(entries, t.sumEntries()...)\n",
			new:  "	return entries\n",

			caught: by(tests, "TestSumIsRememberedWithItsID"),
		},
		{
			name: "keep-the-sum-of-a-write-that-failed",
			why:  "C3: the repeat of the next increment at that offset would get it.",
			file: table,
			old:  "	t.sums.truncate(t.sumsBelow(offset))\n",
			new:  "",

			caught: by(tests, "TestSumIsRolledBackWithItsRecord"),
		},
		{
			name: "return-the-sum-of-another-key",
			why:  "A writer could read a counter that it has no permission for.",
			file: sums,
			old:  "!t.hasKey(position, hash) || ",
			new:  "",

			caught: by(tests, "TestSumIsNotLeakedToAnotherKey"),
		},
		{
			name: "repair-ignores-the-keys-of-dedup-ids",
			why:  "R17: after a repair, a record with another key would be dropped.",
			file: anyKey,
			old:  "	s.core.cfg.SharedIDs = true\n",
			new:  "",

			caught: by(tests, "TestRepairKeepsTheKeysOfDedupIDs"),
		},
	}
}
