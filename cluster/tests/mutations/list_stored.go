// SPDX-License-Identifier: Apache-2.0

package main

// storedCatalogRules are the readers of stored catalogs and identity files.
func storedCatalogRules() []mutation {
	return []mutation{
		{
			name: "stored-catalog-without-implied-versions", why: "O6: a catalog of release 0.7 or 0.8 would be refused.",
			file: "controlplane/internal/store/stored_features.go", old: "case featureGrowth, featureTransactions:", new: "case featureTransactions:",
			caught: by("controlplane/internal/migrate", "TestStoredFeatureRowsImplyAVersion"),
		},
		{
			name: "stored-stamp-without-its-features", why: "O6: the directories of releases 0.7 to 0.13 would be refused.",
			file: "storage/stored_features.go", old: "`json:\"elections,omitempty\"`", new: "`json:\"-\"`",
			caught: by("storage", "TestStoredFormatOnlyRisesAndSurvivesAPowerCut"),
		},
		{
			name: "stored-catalog-of-schema-1-without-its-logs", why: "O6: the oldest catalogs would lose their logs.",
			file: "controlplane/internal/boltdb/stored_schema1.go", old: "to.PutLog(l)", new: "_ = l",
			caught: by("controlplane/internal/boltdb", "TestStoredSchema1OpensAndIsRewritten"),
		},
	}
}

// migrationRules are the rules for the migration of a cluster to the format version that this release runs.
func migrationRules() []mutation {
	return []mutation{
		{
			name: "migrate-without-the-appointed-sets", why: "S2: such a shard would never get a leader.",
			file: "controlplane/internal/migrate/migrate.go", old: "\t\tconvertAppointedSets(tx)\n", new: "\t\t_ = convertAppointedSets\n",
			caught: by("controlplane/internal/migrate", "TestMigrationSurvivesAPowerCutAtEachWrite"),
		},
		{
			name: "migrate-a-foreign-catalog", why: "O6: a wrong URL would close another cluster's way back.",
			file: "controlplane/internal/migrate/migrate.go", old: "tx.CheckCluster(cluster); err != nil", new: "tx.CheckCluster(cluster); false",
			caught: by("controlplane/internal/migrate", "TestForeignCatalogIsNotMigrated"),
		},
		{
			name: "migrate-under-a-running-broker", why: "O6: it would receive batches that it takes for damage.",
			file: "controlplane/internal/migrate/watch.go", old: "request.Body.Formats.Min < control.FormatMinimum", new: "false",
			caught: by("controlplane/internal/migrate", "TestRunningBrokerOfAnEarlierVersionPreventsTheMigration"),
		},
		{
			name: "migrate-and-keep-the-registrations", why: "O6: a paused broker would follow a catalog that it cannot serve.",
			file: "controlplane/internal/migrate/migrate.go", old: "id != \"\" {", new: "id == \"\" {",
			caught: by("controlplane/internal/coordinator", "TestProcessFromBeforeAMigrationIsRefused"),
		},
		{
			name: "migrate-and-merge-an-earlier-broker", why: "O6: it could change the catalog without a registration.",
			file: "controlplane/internal/coordinator/recover.go", old: "checkRecoveryFormat(from.node, &r); err != nil", new: "checkRecoveryFormat(from.node, &r); false",
			caught: by("controlplane/internal/coordinator", "TestProcessFromBeforeAMigrationIsRefused"),
		},
		{
			name: "migrate-and-start-from-the-saved-catalog", why: "S2: the broker would serve without the migration's commit.",
			file: "node/internal/agent/saved.go", old: "return saved.Snapshot.Format >= control.FormatMinimum, nil", new: "return saved.Snapshot.Format >= control.FormatMinimum || true, nil",
			caught: by("node/internal/agent", "TestBrokerWaitsIfItsSavedCatalogHasAnEarlierFormat"),
		},
		{
			name: "migrate-a-broker-into-an-earlier-cluster", why: "O6: its directory would rise, and its peers could not read its batches.",
			file: "node/internal/agent/upgrade.go", old: "case version >= control.FormatMinimum:", new: "case true:",
			caught: by("node/internal/agent", "TestBrokerRefusesAClusterOfAnEarlierFormat"),
		},
		{
			name: "migrate-shards-before-the-stamp", why: "O6: a release without the version would take the new batches for damage.",
			file: "broker/host/reconcile.go", old: "case h.formatUnrecorded() && !s.inUse():", new: "case false:",
			caught: by("broker/host", "TestNoShardOpensBeforeTheDirectoryHasRecordedTheFormat"),
		},
	}
}

// storedCopyRules break the readers of stored backups and standbys.
func storedCopyRules() []mutation {
	return []mutation{
		{
			name: "refuse-a-stored-manifest", why: "A backup of a cluster below format version 4 would count as damaged.",
			file: "transfer/backup/stored_manifest.go", old: "const oldestFormat = 1", new: "const oldestFormat = 2",
			caught: by("transfer/backup", "TestStoredBackupsAreIntact"),
		},
		{
			name: "refuse-a-deleted-log-without-a-row", why: "A drill would fail on a standby that has not kept a deleted log's settings.",
			file: "transfer/standby/stored_deleted.go", old: "return nil, nil", new: "return nil, ErrNotStandby",
			caught: by("transfer/replay", "TestADrillBringsBackDeletedLogsWithTheirGroups"),
		},
	}
}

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
			file: "schemas/registry/internal/state/register.go",
			old:  "s.schemaOf(v).Imported && !hasText(v)",
			new:  "!hasText(v)",

			caught: by("schemas/registry/internal/state", "TestStoredTextWithoutTheImportedMarkKeepsItsID"),
		},
	}
}

// storedContextRules break the reader of what a command has stored for its contexts.
func storedContextRules() []mutation {
	const file, tests = "cmd/internal/contexts/stored_members.go", "cmd/internal/cli/connect"
	return []mutation{
		{
			name:   "stored-members-by-ca-ignored",
			why:    "A context file that names one node must still reach its cluster while that node is down.",
			file:   file,
			old:    "slices.ContainsFunc(brokers, lists) ||",
			new:    "false && slices.ContainsFunc(brokers, lists) ||",
			caught: by(tests, "TestContextOfACopyGetsNoMembersOfTheOriginal"),
		},
		{
			name:   "stored-members-of-a-removed-node-ignored",
			why:    "A context file that names only removed nodes must still reach its cluster.",
			file:   file,
			old:    "return errA == nil && errB == nil &&",
			new:    "return false && errA == nil && errB == nil &&",
			caught: by(tests, "TestOldContextOfARemovedNodeKeepsItsMembers"),
		},
	}
}
