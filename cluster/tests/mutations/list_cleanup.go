// SPDX-License-Identifier: Apache-2.0

package main

// cleanupRules are the rules for a cache's retention, its compaction lag and its tombstones.
func cleanupRules() []mutation {
	return []mutation{
		{
			name: "expire-a-key-that-was-written-again",
			why:  "An expiry would delete a value that is within the retention.",
			file: "broker/shard/expiry.go", old: "known && !n.gone && n.Offset == r.Offset", new: "known && !n.gone",
			caught: by("broker/shard", "TestRetentionIsDecidedInAppendOrder"),
		},
		{
			name: "trim-a-key-that-was-written-again",
			why:  "DeleteRecords would delete a value that is after its offset.",
			file: "broker/shard/trim_cache.go", old: "known && !n.gone && n.Offset < ev.Offset", new: "known && !n.gone",
			caught: by("broker/shard", "TestTrimOfACacheIsDecidedInAppendOrder"),
		},
		{
			name: "trim-of-a-cache-is-not-stored",
			why:  "A restart would bring back the relocated records that DeleteRecords has deleted.",
			file: "broker/shard/replay.go", old: "seq.horizon.trimmed = h.Trimmed", new: "seq.horizon.trimmed = 0",
			caught: by("cluster/tests/kafka", "TestDeleteRecordsTrimsACompactedTopic"),
		},
		{
			name: "expire-by-the-old-retention",
			why:  "A raised retention would still delete by the old value.",
			file: "broker/shard/expiry.go", old: "ev.rules != c.cfg.Cleanup || c.staleLimits", new: "c.staleLimits",
			caught: by("broker/shard", "TestRetentionThatIsRaisedDuringAScanExpiresNothing"),
		},
		{
			name: "expire-with-a-stale-catalog",
			why:  "The retention may have been raised.",
			file: "broker/shard/cleanup.go", old: "c.staleLimits = tick.StaleLimits", new: "c.staleLimits = false",
			caught: by("broker/shard", "TestStaleCatalogSuspendsExpiry"),
		},
		{
			name: "expire-young-records",
			why:  "Records within the retention would be deleted.",
			file: "broker/shard/expiry.go", old: "if r.AppendTime > s.until {", new: "if false {",
			caught: by("broker/stream", "TestRetentionAppliesToStoredRecordsAndFreesTheirSpace"),
		},
		{
			name: "expire-records-of-unknown-origin",
			why:  "Old native records without a TTL would be deleted.",
			file: "broker/shard/cleanup.go", old: "c.DeletePolicy && c.ExpireUnknown", new: "c.DeletePolicy",
			caught: by("broker/stream", "TestRecordsOfUnknownOriginExpireOnlyOnRequest"),
		},
		{
			name: "expire-earlier-records-by-a-native-ttl",
			why:  "A TTL for native puts would delete what Kafka clients wrote before it.",
			file: "broker/shard/cleanup.go", old: "case c.Retention > 0 || c.CompactPolicy:", new: "case true:",
			caught: by("broker/stream", "TestTTLOfANativeCacheExpiresOnlyLaterRecordsOfKafka"),
		},
		{
			name: "origin-drop-in-followers",
			why:  "After a failover, the retention would expire nothing.",
			file: "broker/internal/replication/replicaloop/member_log.go", old: "Origin: b.Origin(),", new: "",
			caught: by("cluster/tests/kafka", "TestRetentionExpiresNoNativeKeyOfAFormerCache"),
		},
		{
			name: "expire-records-of-a-topic-that-only-compacts",
			why:  "A TTL for native records would delete Kafka's.",
			file: "broker/internal/shards/leader/settings.go", old: "Retention: l.KafkaRetention(),", new: "Retention: l.TTL,",
			caught: by("broker/stream", "TestTTLOfATopicThatOnlyCompactsExpiresNothing"),
		},
		{
			name: "expire-native-records-of-a-topic",
			why:  "A native record without a TTL would be taken for one of Kafka's.",
			file: "broker/shard/cleanup.go", old: "case !p.FromKafka:", new: "case false:",
			caught: by("broker/stream", "TestRetentionSparesNativeRecords"),
		},
		{
			name: "compact-within-the-lag",
			why:  "Versions younger than the lag would be lost.",
			file: "broker/shard/cleanup.go", old: "at-segments[0].LastAppendTime < rules.MinLag.Microseconds()", new: "false",
			caught: by("broker/stream", "TestCompactionKeepsEveryVersionForItsLag"),
		},
		{
			name: "compact-by-the-old-lag",
			why:  "A running compaction would ignore a raised lag.",
			file: "broker/shard/compact.go", old: "ev.Head.settings != c.cfg.compactionSettings()", new: "false",
			caught: by("broker/shard", "TestCompactionWaitsForALagThatMayHaveChanged"),
		},
		{
			name: "compact-tombstones-by-their-append-time",
			why:  "A replay would get a value and never its tombstone.",
			file: "broker/shard/tombstones.go", old: "offset >= h.tombstonesFrom", new: "false",
			caught: by("broker/stream", "TestTombstoneRetentionCountsFromTheFirstCompaction"),
		},
		{
			name: "compact-without-the-stored-passes",
			why:  "Restarts would keep tombstones forever.",
			file: "broker/shard/replay.go", old: "seq.passes = h.Passes", new: "seq.passes = nil",
			caught: by("broker/stream", "TestTombstoneRetentionCountsFromTheFirstCompaction"),
		},
	}
}
