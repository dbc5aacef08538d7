// SPDX-License-Identifier: Apache-2.0

package main

// formatRules are the rules of format version 10: who gets it, and who must not meet it.
func formatRules() []mutation {
	const coordinator = "controlplane/internal/coordinator"
	onlyNew := by(coordinator, "TestOnlyANewClusterStartsAtTheNewestFormat")
	return []mutation{
		{
			name: "found-a-cluster-on-a-lost-catalog", why: "O6: one empty broker would close the way back of an upgraded cluster.",
			file: coordinator + "/format_new.go", old: " || c.heardDiverged.Load()", new: "",
			caught: onlyNew,
		},
		{
			name: "found-a-cluster-with-an-old-directory", why: "O6: the loss of a catalog would close the way back.",
			file: coordinator + "/format_new.go", old: "r.NewDirectory && ", new: "",
			caught: onlyNew,
		},
		{
			name: "raise-a-format-despite-its-readers", why: "O6: running clients and standbys would be locked out.",
			file: coordinator + "/format_rules.go", old: "append(v.limits(), readers...)", new: "v.limits()",
			caught: by(coordinator, "TestRefusedRiseNamesTheHolderAndLeavesNoTrace"),
		},
		{
			name: "share-ids-before-the-directory-has-the-format", why: "O6: a release without it would open a directory with those batches.",
			file: "broker/host/catalog.go", old: "min(h.Format(), control.Format(h.cfg.Dir.Format()))", new: "h.Format()",
			caught: by("broker/host", "TestNoShardOpensBeforeTheDirectoryHasRecordedTheFormat"),
		},
		{
			name: "keep-open-shards-at-the-old-format", why: "R17: an id would go on dropping records with another key.",
			file: "broker/host/catalog.go", old: "l.log = new(*l.log)", new: "_ = l",
			caught: by("cluster/tests/bubble", "TestRiseReachesOpenShardsAndConnectedClients"),
		},
		{
			name: "feed-a-standby-ahead-of-its-format", why: "O6: a promotion would have batches that its version does not permit.",
			file: "transfer/standby/link.go", old: "return controlplane.ExportFormat(&f.catalog.Export)",
			new:    "return max(controlplane.ExportFormat(&f.catalog.Export), control.NewestFormat())",
			caught: by("transfer/standby", "TestBatchesOfANewFormatWaitForTheCatalog"),
		},
	}
}
