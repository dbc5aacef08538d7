// SPDX-License-Identifier: Apache-2.0

package main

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
