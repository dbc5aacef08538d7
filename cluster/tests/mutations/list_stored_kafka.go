// SPDX-License-Identifier: Apache-2.0

package main

// storedKafkaRules are the readers of the groups and schemas that earlier releases have stored.
func storedKafkaRules() []mutation {
	const members = "kafka/internal/consumergroup"
	return []mutation{
		{
			name: "stored-kafka-take-consumers-for-classic-members",
			why:  "After an upgrade, the members of a group of format 3 would be unknown while they still consume.",
			file: "kafka/internal/groupstore/store.go",
			old:  "	*m = consumergroup.FromFormat3(*m)\n",
			new:  "	_ = consumergroup.FromFormat3\n",

			caught: by("kafka/internal/coordinator", "TestGroupOfFormat3KeepsItsMembers"),
		},
		{
			name: "stored-kafka-forget-revoked-partitions",
			why:  "A member of a group of format 3 would keep a partition that it was told to release.",
			file: members + "/stored_format3.go",
			old:  ", Revoking: held.Revoking",
			new:  "",

			caught: by(members, "TestMembershipOfFormat3IsRead"),
		},
		{
			name: "stored-kafka-follow-no-topic-without-a-history",
			why:  "The members of a group of release 0.7 would keep their positions in a topic that was created again.",
			file: "kafka/internal/group/stored_histories.go",
			old:  "g.nextHistories(assignments)",
			new:  "map[string]History{}",

			caught: by("kafka/internal/group", "TestMembershipWithoutHistoriesEndsWithItsTopic"),
		},
		{
			name: "stored-schemas-take-every-text-for-imported",
			why:  "A text that release 0.11 has imported would get another id than producers have used for it.",
			file: "schemas/registry/internal/state/choose.go",
			old:  "s.schemaOf(v).Imported && !hasText(v)",
			new:  "!hasText(v)",

			caught: by("schemas/registry/internal/state", "TestStoredTextWithoutTheImportedMarkKeepsItsID"),
		},
	}
}
