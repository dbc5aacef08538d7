// SPDX-License-Identifier: Apache-2.0

package main

// currentCatalogRules are the rules for the Postgres server whose catalog an instance adopts.
func currentCatalogRules() []mutation {
	const postgres = "controlplane/internal/postgres"
	history := by(postgres, "TestOtherHistoryIsAdoptedOnlyFromWritableServerOfSameCluster")
	return []mutation{
		{
			name: "current-catalog-from-a-standby", why: "It may lag, so a refusal of a new key would be wrong.",
			file: postgres + "/load.go", old: "into(&tag, &standby, &readOnly), headSQL); {", new: "into(&tag, nil, nil), `SELECT tag, 1, 1 FROM margay_head`); {",
			caught: by(postgres, "TestStandbyIsNotReadEvenIfItIsUpToDate"),
		},
		{
			name: "current-catalog-from-a-former-primary", why: "Revoked keys would be valid again, and no broker could repair that.",
			file: postgres + "/load.go", old: "case full && readOnly && since.Version != 0:", new: "case false:",
			caught: history,
		},
		{
			name: "current-catalog-of-another-cluster", why: "Its keys would get this cluster's tokens.",
			file: "controlplane/internal/store/store.go", old: `cluster := s.state.Meta.Cluster; cluster != ""`, new: `cluster := s.state.Meta.Cluster; false`,
			caught: history,
		},
		{
			name: "current-catalog-only-in-the-current-schema", why: "An empty catalog would hide the real one.",
			file: postgres + "/migrate.go", old: "case !readable:", new: "case true:",
			caught: by(postgres, "TestTablesAreFoundAlongTheSearchPath"),
		},
	}
}

// promiseAppendRules are the rules for appends to the promise files.
func promiseAppendRules() []mutation {
	const pkg = "broker/internal/replication/promise"
	const store, appends = pkg + "/promise.go", pkg + "/append.go"
	powerLoss := by(pkg, "TestEachFileKeepsEveryPromiseThroughPowerLossInAnAppend")
	return []mutation{
		{
			name: "append-promises-never", why: "A vote would cost as much as all shards' records.",
			file: appends, old: "return len(data) >= minAppendSize", new: "return false",
			caught: by(pkg, "TestUpdateCostsTheSameWithManyShards"),
		},
		{
			name: "append-promises-header-before-the-flush", why: "S1: the header could survive without its entries.",
			file: appends, old: "err := writeAndFlush(f, e.tail, e.tailAt)", new: "_, err := f.WriteAt(e.tail, e.tailAt)",
			caught: powerLoss,
		},
		{
			name: "append-promises-without-the-last-flush", why: "S1: a promise is durable before the vote.",
			file: appends, old: "return writeAndFlush(f, e.header, 0)", new: "_, err = f.WriteAt(e.header, 0)\n\treturn err",
			caught: powerLoss,
		},
		{
			name: "append-promises-without-the-old-checksum", why: "S1: during an append, only the other file would have the promises.",
			file: appends, old: "append(oldSum, ", new: "append(make([]byte, len(oldSum)), ",
			caught: powerLoss,
		},
		{
			name: "append-promises-after-a-failure", why: "S1: the file may lack the failed append.",
			file: store, old: "s.intact[i] = false\n\t\t\treturn false", new: "s.intact[i] = false",
			caught: by(pkg, "TestAppendsSurviveAFailureOfAnyCall"),
		},
		{
			name: "append-promises-left-interrupted", why: "Damage to the trailer would then lose the file.",
			file: store, old: "if !v.interrupted {", new: "if true {",
			caught: by(pkg, "TestInterruptedAppendIsRepaired"),
		},
		{
			name: "append-promises-into-the-reserve", why: "A shard must be able to elect its leader on a full disk.",
			file: appends, old: "if paddedSize(m.liveSize) > m.fileSize {", new: "if false {",
			caught: by(pkg, "TestLargeFilesTakeElectionsAndNewShardsOnAFullDisk"),
		},
		{
			name: "append-promises-drops-a-concurrent-update", why: "S1: it would be acknowledged, and never written.",
			file: store, old: "return ok && written == r", new: "return ok && (written == r || true)",
			caught: by(pkg, "TestUpdateDuringAWriteIsStoredByTheNext"),
		},
	}
}

// savedCatalogRules are the rules for the changes that a broker receives and appends to its saved catalog.
func savedCatalogRules() []mutation {
	const pkg = "node/internal/agent"
	const file = pkg + "/saved_file.go"
	return []mutation{
		{
			name: "append-catalog-never", why: "A new log would cost as much as the whole catalog.",
			file: file, old: "f.copySize < minAppendSize", new: "true",
			caught: by(pkg, "TestSavingANewLogCostsTheSameWithManyLogs"),
		},
		{
			name: "append-catalog-with-a-gap", why: "A restart would forget logs and revocations.",
			file: file, old: "if !b.complete || ", new: "if ",
			caught: by(pkg, "TestSavedCatalogStaysBoundedAndCurrent"),
		},
		{
			name: "append-catalog-until-the-stop", why: "Every start would replay the changes.",
			file: pkg + "/saved.go", old: "if !whole && a.catalogFile.append(", new: "if a.catalogFile.append(",
			caught: by(pkg, "TestCleanStopLeavesFilesWithoutChanges"),
		},
		{
			name: "append-catalog-with-all-quotas", why: "One quota would cost as much as all.",
			file: pkg + "/follow.go", old: "AccessDiffs: a.accessReceived.Load()", new: "AccessDiffs: false",
			caught: by(pkg, "TestOneQuotaOrRevocationIsSentAndSavedAlone"),
		},
		{
			name: "append-catalog-diff-without-a-base", why: "A broker's saved access rules may lack fields, and would keep lacking them.",
			file: "controlplane/internal/coordinator/handler.go", old: "if r.AccessDiffs && ", new: "if ",
			caught: by(pkg, "TestOneQuotaOrRevocationIsSentAndSavedAlone"),
		},
	}
}
