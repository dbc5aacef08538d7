// SPDX-License-Identifier: Apache-2.0

package main

// kafkaShareGroupRules are the rules that keep a share group from skipping or deleting messages.
func kafkaShareGroupRules() []mutation {
	const core, start = "kafka/internal/sharegroup", "kafka/internal/sharegroup/start.go"
	return []mutation{
		{
			name: "share-group-skips-a-queues-backlog",
			why:  "A share consumer with Kafka's defaults would settle a queue's messages unread, and the queue would delete them.",
			file: start, old: "case !isSet && isQueue:", new: "case !isSet && isQueue && false:",
			caught: by(core, "TestNewGroupStartsAsConfigured"),
		},
		{
			name: "share-group-skips-in-an-added-shard",
			why:  "A group would miss the first records of a shard that is younger than it (S13).",
			file: start, old: "case shard >= newShards, reset", new: "case reset",
			caught: by(core, "TestOnlyANewQueueGroupSkipsMessages"),
		},
		{
			name: "share-group-skips-after-a-rollback",
			why:  "A queue group that a forced promotion has lost would return after its backlog.",
			file: start, old: "f.Recorded != nil && f.Recorded.EndedBy(f.Current):", new: "false:",
			caught: by(core, "TestOnlyANewQueueGroupSkipsMessages"),
		},
		{
			name: "share-group-loses-its-configs-in-a-restore",
			why:  "A group that was set to start at the earliest offset would skip the records of its next topic.",
			file: "kafka/internal/coordinator/actor.go", old: "if old.Share != nil {", new: "if false {",
			caught: by("kafka/internal/coordinator", "TestShareGroupOutlastsFailoverRollbackAndIdleTime"),
		},
		{
			name: "share-group-is-deleted-under-a-native-consumer",
			why:  "DeleteGroups would delete the backlog of a running worker.",
			file: "kafka/internal/shareapi/offsets.go", old: "!sharegroup.IsSession(c.Name)", new: "false",
			caught: by("cluster/tests/kafka", "TestShareGroupChangesWaitForAllConsumers"),
		},
		{
			name: "share-group-is-configured-without-a-grant",
			why:  "A key for one topic could make the group's other topics dead-letter their messages.",
			file: "kafka/internal/shareapi/configs.go", old: "if h.user.Authorize(t.Name, adminActions()...) != nil {", new: `if t.Name == "" {`,
			caught: by("cluster/tests/kafka", "TestShareGroupNeedsConsumeOnEachTopic"),
		},
		{
			name: "share-group-applies-another-keys-config",
			why:  "A key for one topic could preset a group, and make another application skip its backlog.",
			file: core + "/reach.go", old: "isSet && !s.Reach[name].Covers(topic)", new: "isSet && !(group.Reach{\"*\"}).Covers(topic)",
			caught: by(core, "TestConfigAppliesOnlyToTheTopicsOfItsKey"),
		},
		{
			name: "share-group-loses-another-keys-config",
			why:  "A key for one topic could delete another application's start before that joins.",
			file: core + "/reach.go", old: "len(others) > 0 && value", new: "len(others) > 0 && remains && value",
			caught: by(core, "TestConfigChangesOnlyForAKeyWithItsReach"),
		},
	}
}
