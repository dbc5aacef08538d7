// SPDX-License-Identifier: Apache-2.0

package main

// hostElectionRules are the broker's rules for shards whose replicas elect the leader.
func hostElectionRules() []mutation {
	const host = "broker/host"
	const assignments, rollback = "broker/internal/replication/clusterstate/assignments.go", "broker/internal/replication/lineage/witness.go"
	return []mutation{
		{
			name: "host-deletes-by-a-restored-catalog", why: "F8: the copy may have been rebuilt in the same generation.",
			file: assignments, old: "\t\t\tc.known[ref] = e.Assignment\n", new: "\t\t\t_ = ref\n",
			also:   []edit{{host + "/retired.go", "case allowed && a.Elects():", "case allowed || true:"}},
			caught: by(host, "TestRestoredCatalogKeepsACopyRebuiltInTheSameGeneration"),
		},
		{
			name: "host-forgets-a-loss", why: "A lost copy must not complete a majority after a restart.",
			file: "broker/host/reconcile.go", old: "lost := l.live() && h.cluster.LostUnrecorded(a)", new: "lost := false",
			caught: by(host, "TestLostCopyDoesNotVoteAfterARestartWithAnOlderCatalog"),
		},
		{
			name: "host-keeps-a-forced-promotion-to-itself", why: "The old majority would go on acknowledging writes.",
			file: assignments, old: "(forced || merged.Leader", new: "(forced && false || merged.Leader",
			caught: by(host, "TestForcedPromotionIsRelayed"),
		},
		{
			name: "host-reuses-the-generation-of-its-log", why: "A generation has one opening.",
			file: "broker/internal/replication/clusterstate/records.go", old: "if inLog < generation ||", new: "if true ||",
			caught: by(host, "TestOnlyCopyElectsItself"),
		},
		{
			name: "host-trusts-a-rolled-back-peer", why: "F5: its copies may lack batches that they confirmed.",
			file: rollback, old: "&& count < seen.Count {", new: "&& count < seen.Count && false {",
			caught: by(host, "TestRolledBackDiskTakesANewID"),
		},
		{
			name: "host-restarts-a-damaged-write-counter", why: "Intact copies would count as lost.",
			file: rollback, old: "if w.unknown {", new: "if false {",
			caught: by(host, "TestDamagedWriteCounterIsNotARollback"),
		},
		{
			name: "host-never-resigns-a-hung-shard", why: "The broker still sends pings, so no election would begin.",
			file: "broker/internal/replication/clusterstate/stalls.go", old: "\t\tc.depose(stall)\n", new: "\t\t_ = stall\n",
			caught: by(host, "TestLeaderWithAHungDiskIsReplaced"),
		},
		{
			name: "host-tests-no-idle-disk", why: "F14: a freeze of all disks would look like a fault of the leader.",
			file: "broker/internal/replication/clusterstate/peer.go", old: "if ping.TestDisk {", new: "if false {",
			caught: by("cluster/tests/bubble", "TestBusyDisksCauseNoElection"),
		},
	}
}
