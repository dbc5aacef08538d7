// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// catalogRules are the rules for stale catalogs and for replaced data directories.
func catalogRules() []mutation {
	const names, coordinator = "router/router.go", "controlplane/internal/coordinator/"
	restored := by("cluster/tests/bubble", "TestRestoredDirectoryCountsAsWipedAfterAnyNumberOfStarts")
	return slices.Concat(currentCatalogRules(), promiseAppendRules(), savedCatalogRules(), []mutation{
		{
			name: "retain-by-a-stale-catalog", why: "S11: the limits may have been raised.",
			file: "broker/shard/start.go", old: "if tick.StaleLimits {", new: "if false {",
			caught: by("broker/host", "TestLeaderWithAStaleCatalogDeletesNothing"),
		},
		{
			name: "retain-by-unconfirmed-limits", why: "S11: a partition from the control plane may hide a raised limit.",
			file: "broker/internal/shards/leader/retention.go", old: "r.catalog.LimitsSuspended()", new: "r.catalog.CatalogMayBeStale()",
			caught: by("broker/host", "TestBrokersCutOffTogetherDeleteOnlyIfSpaceRunsLow"),
		},
		{
			name: "drop-oldest-by-a-stale-catalog", why: "S11: on_full may have been changed to refuse.",
			file: "broker/internal/shards/leader/space.go", old: "if s.catalog.CatalogMayBeStale() {", new: "if false {",
			caught: by("broker/host", "TestLeaderWithAStaleCatalogDoesNotDropOldest"),
		},
		{
			name: "delete-writes-that-followed-the-deletion", why: "S11: a broker that was cut off has acknowledged them.",
			file: "broker/internal/shards/leader/write.go", old: "if s.cfg.Memory || s.catalog.Vouched() {", new: "if true {",
			caught: by("broker/host", "TestDeletionKeepsOnlyWritesWithoutContact"),
		},
		{
			name: "resolve-a-name-in-a-stale-catalog", why: "S2: the name may belong to a new log, and the old one is deleted.",
			file: names, old: "return m.Version() >= deleted", new: "return true",
			caught: by("cluster/tests/bubble", "TestClientOfOnlyAStaleBrokerWaits"),
		},
		{
			name: "resolve-a-name-at-once-while-cut-off", why: "S2: the client's token may be older than the deletion.",
			file: names, old: "return now.Sub(d.since) >= doubtTime", new: "return true",
			caught: by("cluster/tests/bubble", "TestNewClientReachesRecreatedLog"),
		},
		{
			name: "deny-a-log-in-a-stale-catalog", why: "Clients treat not_found as final.",
			file: names, old: " && m.Version() >= created", new: "",
			caught: by("broker/ingress", "TestUnknownLogIsRetryableUntilTheTokensVersion"),
		},
		{
			name: "trust-a-higher-start-count", why: "F5: a restored directory reaches any start count.",
			file: "internal/brokerapi/snapshot.go", old: "return other.Branch != own.Branch", new: "return false", caught: restored,
		},
		{
			name: "start-without-a-lineage", why: "F5: a directory restored from before this run could pass as its successor.",
			file: "broker/internal/replication/lineage/lineage.go", old: "case !vfs.IsFull(err):", new: "case false:",
			caught: by("broker/internal/replication/lineage", "TestRunDoesNotStartWithoutItsLineage"),
		},
		{
			name: "remove-a-log-before-saving-its-deletion", why: "After a crash, the broker could serve the log without its records.",
			file: "broker/host/deleted_log.go", old: "saver.SaveAttempted() < l.deletedAt", new: "saver == nil",
			caught: by("broker/host", "TestDeletedLogIsKeptUntilTheCatalogIsSaved"),
		},
		{
			name: "overlook-a-returned-copy", why: "The directory may hold the best copy for a forced promotion.",
			file: coordinator + "register.go", old: "return election.Wipe(a, node)", new: "return election.Lose(a, node)",
			caught: by("cluster/tests/bubble", "TestForcedPromotionChoosesTheBestCopyOnDisk"),
		},
		{
			name: "promote-without-comparing-lost-copies", why: "A forced promotion loses no more than it must.",
			file: coordinator + "promote.go", old: "if end.Compare(furthest) > 0 {", new: "if end.Compare(furthest) > 1 {",
			caught: by("cluster/tests/bubble", "TestForcedPromotionChoosesTheBestCopyOnDisk"),
		},
		{
			name: "displace-a-running-broker", why: "S2: a second, empty process must not make intact copies count as lost.",
			file: coordinator + "takeover.go", old: "case !mayRun:", new: "case !mayRun || true:",
			caught: by("cluster/tests/bubble", "TestSecondBrokerWithALiveBrokersNameIsRefused"),
		},
		{
			name: "export-the-default-single-copy", why: "The export of a single node would cut the copies of a cluster's logs.",
			file: "controlplane/internal/tenancy/export.go",
			old:  "case l.Replicas == 1 && !l.OneCopy:",
			new:  "case false:",

			caught: by("controlplane", "TestExportOmitsTheDefaultsOfASingleNode"),
		},
		{
			name: "leave-an-early-log-with-one-copy", why: "A log from before the third broker would be lost with one disk.",
			file: "controlplane/internal/coordinator/replicas.go",
			old:  "if accepting(st) < control.DefaultReplicas {",
			new:  "if !st.Joined() || accepting(st) < control.DefaultReplicas {",

			caught: by("controlplane/internal/coordinator", "TestLogGetsItsCopiesWithTheThirdBroker"),
		},
		{
			name: "cli-lose-data-without-consent", why: "A script would delete data without --yes.",
			file: "cmd/internal/cli/terminal/consent.go",
			old:  "if loss == \"\" || SaidYes(cmd) {",
			new:  "if loss == \"\" || !term.Asks(cmd) {",

			caught: by("cmd/internal/cli/operate", "TestReadOnlyAsksOnATerminal"),
		},
	})
}
