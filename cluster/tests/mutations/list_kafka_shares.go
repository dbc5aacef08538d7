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

// shareSessionRules are the rules by which a share session loses no message, and confirms only what is settled.
func shareSessionRules() []mutation {
	const rules, tests = "kafka/internal/sharesession", "cluster/tests/kafka"
	return []mutation{
		{
			name: "share-ack-a-gap",
			why:  "S8: a record that the client could not read would be lost.",
			file: rules + "/acknowledge.go",
			old:  `Op: wire.SettleNack, Reason: "a Kafka client could not read it"`,
			new:  "Op: wire.SettleAck",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-the-claims-before-a-batch",
			why:  "S8: an accept would also end records that the member is still processing.",
			file: rules + "/acknowledge.go",
			old:  "len(batches) > 0 && c.Offset >= uint64(batches[0].First) {",
			new:  "len(batches) > 0 && (len(batches[0].Types) == 1 || c.Offset >= uint64(batches[0].First)) {",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-the-held-part-of-a-request",
			why:  "A member would be told that an accept has failed, and the record would never return.",
			file: rules + "/acknowledge.go",
			old:  "	case missing > 0:\n",
			new:  "	case missing == named:\n",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-without-asking-the-shard",
			why:  "If one lock had expired, the others of the refused request would be settled.",
			file: rules + "/acknowledge.go",
			old:  "named == 1 && batches[0].Types[0] != Renew:",
			new:  "batches[0].Types[0] != Renew:",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-join-a-release-to-an-accept",
			why:  "S8: a released record would be acked with its neighbor.",
			file: rules + "/acknowledge.go",
			old:  "follows && last.Op == how.Op && last.Reason == how.Reason {",
			new:  "follows {",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-serve-a-repeated-request",
			why:  "Its acknowledgements would settle a later delivery of their offsets.",
			file: rules + "/session.go",
			old:  "r.Epoch != s.epoch:",
			new:  "r.Epoch > s.epoch:",

			caught: by(rules, "TestRefusedRequestChangesNothing"),
		},
		{
			name: "share-acquire-the-offsets-between-records",
			why:  "The member would acknowledge records of other members, and of nobody.",
			file: rules + "/claims.go",
			old:  "ranges[n-1].Last+1 == offset &&",
			new:  "ranges[n-1].Last < offset &&",

			caught: by(rules, "TestResponseAcquiresExactlyItsRecordsInOrder"),
		},
		{
			name: "share-confirm-a-refused-accept",
			why:  "S8: a record would return after its accept was confirmed.",
			file: "kafka/internal/sharefetch/settle.go",
			old:  "		case refused > 0:\n",
			new:  "		case refused < 0:\n",

			caught: by(tests, "TestShareSessionDoesNotConfirmAnAcceptThatTheShardRefuses"),
		},
		{
			name: "share-close-takes-a-shared-last-attempt",
			why:  "Q2: a close would make dead letters of records that the application has never seen.",
			file: rules + "/attempts.go",
			old:  "c.Isolated && limit > 1",
			new:  "limit > 1",

			caught: by(rules, "TestCloseTakesALastAttemptOnlyFromAnIsolatedClaim"),
		},
		{
			name: "share-deliver-last-attempts-together",
			why:  "Q2: one bad record would make dead letters of its whole poll.",
			file: rules + "/attempts.go",
			old:  "maxAttempts > 1 && attempt >= maxAttempts",
			new:  "maxAttempts > 1 && attempt > maxAttempts",

			caught: by(rules, "TestResponsesHalveAsAttemptsRunOut"),
		},
	}
}
