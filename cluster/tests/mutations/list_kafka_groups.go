// SPDX-License-Identifier: Apache-2.0

package main

// kafkaGroupRules are the rules that keep the offsets of Kafka groups, and give each group one
// coordinator.
func kafkaGroupRules() []mutation {
	const tests, actor = "kafka/internal/coordinator", "kafka/internal/coordinator/actor.go"
	const core = "kafka/internal/consumergroup"
	return []mutation{
		{
			name: "kafka-group-load-without-writing-the-fence",
			why:  "A commit that was reported as failed could take effect after the offsets were read.",
			file: actor,
			old:  "		if err := a.write(ctx, groupstore.Change{Summary: a.stored.Summary}); err != nil {\n",
			new:  "		if err := ctx.Err(); err != nil {\n",

			caught: by(tests, "TestLoadingFencesAWriteWithUnknownOutcome"),
		},
		{
			name: "kafka-group-keep-memory-in-a-new-generation",
			why:  "A coordinator would act on what it knew before another led the shard.",
			file: actor,
			old:  " || current.Leader != a.stored.Leader",
			new:  "",

			caught: by(tests, "TestNewGenerationDiscardsMemory"),
		},
		{
			name: "kafka-group-write-without-a-condition",
			why:  "A stale coordinator would overwrite offsets for a member that has left.",
			file: "kafka/internal/groupstore/store.go",
			old:  ", Conditions: []wire.Condition{{Version: at.Version, Generation: at.Generation}}}",
			new:  "}",

			caught: by(tests, "TestStaleCoordinatorCannotCommitForAFormerMember"),
		},
		{
			name: "kafka-group-respond-before-the-write",
			why:  "A failover would lose an acknowledged commit or assignment.",
			file: "kafka/internal/coordinator/shard.go",
			old:  "a.responses = append(a.responses, func() { response <- result })",
			new:  "response <- result",

			caught: by(tests, "TestResponsesWaitForTheWriteAndCommitsShareOne"),
		},
		{
			name: "kafka-group-do-not-store-the-assignments",
			why:  "The next coordinator would give partitions that are in use to other members.",
			file: "kafka/internal/group/rebalance.go",
			old:  "	g.save()\n}\n",
			new:  "}\n",

			caught: by(tests, "TestFailoverKeepsMembersAndOffsets"),
		},
		{
			name: "kafka-group-respond-without-the-lease",
			why:  "Two coordinators would each keep members on the same partitions.",
			file: actor,
			old:  "	if len(a.responses) == 0 {\n",
			new:  "	if len(a.responses) >= 0 {\n",

			caught: by(tests, "TestCoordinatorWithoutLeaseDoesNotRespondFromMemory"),
		},
		{
			name: "kafka-group-ignore-another-writer",
			why:  "Consumers would start from the offsets that an operator has replaced.",
			file: actor,
			old:  "current.Fence != a.stored.Fence || ",
			new:  "",

			caught: by(tests, "TestOperatorChangesOnlyEmptyGroupsAndCoordinatorNotices"),
		},
		{
			name: "kafka-group-stay-idle-despite-a-commit",
			why:  "Offsets would be deleted less than seven days after their commit.",
			file: "kafka/internal/coordinator/requests.go",
			old:  "		a.exists, a.idle = true, 0\n		for p, o",
			new:  "		a.exists = true\n		for p, o",

			caught: by(tests, "TestOnlyTimeThatCoordinatorsObserveExpiresOffsets"),
		},
		{
			name: "kafka-group-keep-members-when-a-topic-is-replaced",
			why:  "A member would commit its old position, and skip the new topic's first records.",
			file: actor,
			old:  "	a.follow()\n",
			new:  "",

			caught: by(tests, "TestMembersEndWithTheHistoryOfTheirTopic"),
		},
		{
			name: "kafka-group-keep-members-after-a-rollback",
			why:  "A member would continue beyond the restored commit, and skip new records.",
			file: actor,
			old:  "if a.stored.Summary.Members == 0 || ",
			new:  "if a.stored.Summary.Members >= 0 || ",

			caught: by(tests, "TestMembersEndWithARollbackOfTheGroupsShard"),
		},
		{
			name: "kafka-consumers-free-a-partition-before-its-release",
			why:  "Two members would consume one partition.",
			file: core + "/member.go",
			old:  "sorted(slices.Concat(m.Assigned, m.Revoking))",
			new:  "m.Assigned",

			caught: by(core, "TestPartitionNeverHasTwoOwners"),
		},
		{
			name: "kafka-consumers-trust-a-report-of-the-previous-epoch",
			why:  "A delayed heartbeat would release a partition that its member has received since.",
			file: core + "/heartbeat.go",
			old:  "h.Epoch == m.Epoch && !m.settled",
			new:  "!m.settled",

			caught: by(core, "TestPartitionNeverHasTwoOwners"),
		},
		{
			name: "kafka-consumers-commit-after-a-release",
			why:  "A delayed commit would overwrite that of the partition's next owner.",
			file: core + "/reconcile.go",
			old:  "		next.ReleaseEpoch = next.Epoch\n",
			new:  "",

			caught: by(core, "TestMemberCommitsUntilItReleasesOrTimesOut"),
		},
		{
			name: "kafka-consumers-keep-positions-in-a-replaced-topic",
			why:  "A member would commit its old position, and skip the new topic's first records.",
			file: core + "/target.go",
			old:  "			next.Status = Fenced\n",
			new:  "",

			caught: by(core, "TestReplacedTopicFencesOnlyItsConsumers"),
		},
		{
			name: "kafka-consumers-admit-a-classic-member",
			why:  "The members of each protocol would consume all partitions.",
			file: "kafka/internal/coordinator/requests.go",
			old:  "if a.core.Len() > 0 {",
			new:  "if a.core.Len() < 0 {",

			caught: by(tests, "TestOnlyAnEmptyGroupChangesItsProtocol"),
		},
	}
}
