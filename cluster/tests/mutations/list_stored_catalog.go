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
