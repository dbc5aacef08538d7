// SPDX-License-Identifier: Apache-2.0

package main

// growthRules are the rules that keep readers from overlooking the records of added shards.
func growthRules() []mutation {
	return []mutation{
		{
			name: "growth-add-shards-before-every-broker-has-saved",
			why:  "A broker that restarts alone would serve a key's old value (S5).",
			file: "controlplane/internal/coordinator/grow.go",
			old:  "min(r.Applied, r.Saved) < version",
			new:  "r.Applied < version",

			caught: by("controlplane/internal/coordinator", "TestShardsAreAddedOnceEveryBrokerHasSavedTheAnnouncement"),
		},
		{
			name: "growth-merge-fewer-shards",
			why:  "A restored catalog would make the records of added shards unreachable (S2).",
			file: "controlplane/internal/coordinator/recover.go",
			old:  "case !ok || (l.Version > stored.Version && l.Shards >= stored.Shards): // a merge never removes shards",
			new:  "case !ok || l.Version > stored.Version: // a merge never removes shards",

			caught: by("controlplane/internal/coordinator", "TestMergeOfARestoredCatalogLosesNoShard"),
		},
		{
			name: "growth-read-keys-during-the-change",
			why:  "Another broker may already hold the key's newest record in a new shard (S5).",
			file: "broker/ingress/growth.go",
			old:  "info.NextShards != 0 && s.cfg.Peers != nil:",
			new:  "info.NextShards < 0:",

			caught: by("broker/ingress", "TestReadsByKeyWaitForAnnouncedShards"),
		},
		{
			name: "growth-ask-only-the-known-shards",
			why:  "A client that has not heard of a shard would return a key's old value (S5).",
			file: "client/cache_scattered.go",
			old:  "int(response.Shards) > len(r.lanes)",
			new:  "int(response.Shards) < 0",

			caught: by("client", "TestGetAsksShardsThatTheClientDidNotKnow"),
		},
		{
			name: "growth-start-an-old-durable-name-at-the-end",
			why:  "The subscription would skip what an added shard received while it was closed.",
			file: "client/subscribe_shards.go",
			old:  "\tif existed {",
			new:  "\tif existed && false {",

			caught: by("cluster/tests/streams", "TestSubscriptionsReadAddedShardsFromTheirStart"),
		},
		{
			name: "growth-place-named-records-by-the-new-count",
			why:  "A replay would store some records twice (S7).",
			file: "client/publish.go",
			old:  "%uint64(originalShards(r.info))]",
			new:  "%uint64(len(r.lanes))]",

			caught: by("cluster/tests/streams", "TestNamedPublisherKeepsToTheOriginalShards"),
		},
	}
}
