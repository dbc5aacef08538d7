// SPDX-License-Identifier: Apache-2.0

package main

// placementRules are the rules that keep a read by key from returning an old value after a Kafka
// producer has misplaced the key.
func placementRules() []mutation {
	const tests = "cluster/tests/kafka"
	return append([]mutation{
		{
			name: "placement-store-a-misplaced-key-unannounced",
			why:  "The key's home shard would go on returning its old value.",
			file: "kafka/internal/produce/placement.go",
			old:  "if t.Shards == 1 || refusesMisplaced(t) ||",
			new:  "if t.Shards >= 1 || refusesMisplaced(t) ||",

			caught: by(tests, "TestReadsByKeySeeWhatKcatOverwrote"),
		},
		{
			name: "placement-omit-from-checkpoints",
			why:  "A restarted shard would forget that its keys are scattered.",
			file: "broker/shard/checkpoint.go",
			old:  "	entries = append(entries, c.placements.entries()...)\n",
			new:  "",

			caught: by("broker/shard", "TestPlacementCountsOnceCommittedAndSurvivesCheckpoints"),
		},
		{
			name: "placement-take-a-relocated-expiry-for-a-deletion",
			why:  "The expiry of an old value would hide the newer one in another shard.",
			file: "broker/internal/indexes/newestindex/newestindex.go",
			old:  "if metas.MayBeExpiry(&m) {",
			new:  "if false {",

			caught: by(tests, "TestExpiryDoesNotDeleteAnotherShardsValue"),
		},
		{
			name: "placement-ignore-removed-records",
			why:  "Compacting a tombstone in one shard would revive the value in another.",
			file: "client/cache_scattered.go",
			old:  "c.forgotten >= written",
			new:  "c.forgotten >= written && c.forgotten < 0",

			caught: by(tests, "TestCompactedTombstoneDoesNotReviveAnotherShardsValue"),
		},
		{
			name: "placement-order-a-transaction-by-its-release",
			why:  "A shard that releases a transaction later would make its older value win.",
			file: "client/cache_scattered.go",
			old:  "c.entry.AppendTime >= open",
			new:  "c.entry.AppendTime >= open && open < 0",

			caught: by(tests, "TestKeyThatMovesWithinATransactionIsNeverReadWrong"),
		},
		{
			name: "placement-guess-the-origin-of-a-misplaced-key",
			why:  "Native records with a shard key would cost a log its conditions.",
			file: "broker/internal/shards/leader/placement.go",
			old:  "return found.Kafka > 0, err",
			new:  "return found.Kafka+found.Unknown > 0, err",

			caught: by(tests, "TestOperatorDecidesAboutKeysOfUnknownOrigin"),
		},
		{
			name: "placement-undo-a-declaration",
			why:  "An undo that overtakes a Kafka producer would hide its record.",
			file: "broker/shard/placement.go",
			old:  "case step == PlaceUndo && Declared(p):",
			new:  "case step == PlaceUndo && Declared(p) && false:",

			caught: by("broker/shard", "TestDeclarationAtAnyStepOutlastsAnUndo"),
		},
		{
			name: "placement-trust-a-declaration-from-before-an-undo",
			why:  "A Kafka connection that is older than the undo would hide its records from reads by key.",
			file: "broker/ingress/place.go",
			old:  "if !found || keysMoved(infoOf(rl)) {",
			new:  "if found || keysMoved(infoOf(rl)) {",

			caught: by(tests, "TestMisplacedKeyWithAnErasedDeclarationScattersAgain"),
		},
	}, growthRules()...)
}
