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
			file: "kafka/placement.go",
			old:  "if t.Shards == 1 || t.refusesMisplaced() ||",
			new:  "if t.Shards >= 1 || t.refusesMisplaced() ||",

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
			file: "broker/host/newest_records.go",
			old:  "if metas.MayBeExpiry(&m) {",
			new:  "if false {",

			caught: by(tests, "TestExpiryDoesNotDeleteAnotherShardsValue"),
		},
		{
			name: "placement-ignore-removed-records",
			why:  "Compacting a tombstone in one shard would revive the value in another.",
			file: "client/cache_scattered.go",
			old:  "c.forgotten >= newest.AppendTime",
			new:  "c.forgotten < 0",

			caught: by(tests, "TestCompactedTombstoneDoesNotReviveAnotherShardsValue"),
		},
	}, growthRules()...)
}
