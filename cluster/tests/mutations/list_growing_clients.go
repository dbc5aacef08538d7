// SPDX-License-Identifier: Apache-2.0

package main

// growingClientRules are the rules by which clients continue while a queue gets more shards.
func growingClientRules() []mutation {
	const bubble, groups = "cluster/tests/bubble", "client/group_growth.go"
	return []mutation{
		{
			name: "growth-command-skips-added-shards", why: "A new group would miss the messages of the added shards.",
			file: groups, old: "c.r.noteShards(done.Shards)", new: "c.r.noteShards(0)",
			caught: by(bubble, "TestGroupCommandReachesShardsThatWereAddedMeanwhile"),
		},
		{
			name: "growth-delete-by-name-alone", why: "The retry of a refused deletion would delete a later group in the added shards.",
			file: groups, old: "if f.GroupID != 0 {", new: "if true {",
			caught: by(bubble, "TestRepeatedRefusedDeletionSparesALaterGroupInAddedShards"),
		},
		{
			name: "growth-schedules-hash-over-all-shards", why: "A name could get a second schedule, and each tick would run twice.",
			file: "broker/ingress/schedules.go", old: "cmp.Or(original.FirstShards, original.Shards)", new: "cmp.Or(original.Shards, original.FirstShards)",
			caught: by(bubble, "TestQueueGrowsUnderKillsAndLosesNothing"),
		},
	}
}
