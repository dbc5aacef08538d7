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
