// SPDX-License-Identifier: Apache-2.0

package main

// replayRules are the rules for reading and trimming the records that compaction has relocated.
func replayRules() []mutation {
	return []mutation{
		{
			name: "skip-relocated-records-in-a-replay",
			why:  "A replay would miss every key that has not been written lately.",
			file: "broker/stream/history.go",
			old:  "p.shard.Compacted() && !s.feed",
			new:  "false",

			caught: by("broker/stream", "TestReplaysMatchTheCacheWhileTheStartMoves"),
		},
		{
			name: "replay-past-the-end-of-a-page",
			why:  "A replay would miss the relocated records that do not fit its first page.",
			file: "broker/shard/replay.go",
			old:  "page.Until = min(at.Offset, start.Offset)",
			new:  "page.Until = start.Offset",

			caught: by("broker/stream", "TestReplaysMatchTheCacheWhileTheStartMoves"),
		},
		{
			name: "replay-without-the-filter",
			why:  "R10: a token that grants some keys would read all relocated ones.",
			file: "broker/stream/replay.go",
			old:  " && s.sel.Matches(rec.Key)",
			new:  "",

			caught: by("cluster/tests/caches", "TestReplayYieldsEveryLiveKey"),
		},
		{
			name: "replay-past-a-removed-tombstone-silently",
			why:  "R2: the reader would keep a deleted key.",
			file: "broker/shard/compact.go",
			old:  "if ev.Removed > 0 {",
			new:  "if false {",

			caught: by("broker/stream", "TestRemovedTombstoneIsReportedAsAGap"),
		},
		{
			name: "replay-without-the-stored-horizon",
			why:  "After a restart, holes would be reported as losses.",
			file: "broker/shard/replay.go",
			old:  "seq.horizon.offset = h.Offset",
			new:  "",

			caught: by("broker/stream", "TestRemovedTombstoneIsReportedAsAGap"),
		},
		{
			name: "replay-without-retained-tombstones",
			why:  "A slow Kafka consumer would keep deleted keys.",
			file: "broker/internal/shards/compaction/compaction.go",
			old:  "eligible && c.oldest.RetainsTombstoneOf(origin, offset, appended) {",
			new:  "eligible && false {",

			caught: by("broker/stream", "TestTombstonesAreKeptForTheirRetention"),
		},
		{
			name: "new-cache-without-retained-tombstones",
			why:  "A Kafka consumer that pauses for seconds would keep deleted keys.",
			file: "wire/control/log.go",
			old:  "return DefaultTombstoneRetention",
			new:  "return 0",

			caught: by("cluster/tests/caches", "TestNewCacheKeepsDeletesButNotExpiries"),
		},
		{
			name: "replay-from-a-snapshot-without-tombstones",
			why:  "After a restart, a replay would skip retained tombstones without a gap.",
			file: "broker/internal/indexes/shardkeys/snapshots.go",
			old:  "return x.TombstoneBytes() == 0",
			new:  "return x != nil",

			caught: by("broker/stream", "TestTombstonesAreKeptForTheirRetention"),
		},
		{
			name: "replay-from-the-start-of-the-files",
			why:  "The earliest offset is that of the oldest live record.",
			file: "broker/shard/replay.go",
			old:  "k.earliest = min(k.earliest, oldest.Offset)",
			new:  "_ = oldest",

			caught: by("broker/stream", "TestEarliestOffsetIsThatOfTheOldestLiveRecord"),
		},
		{
			name: "forget-relocated-messages-without-groups",
			why:  "S11: after a restart, a queue without groups would lose its relocated messages.",
			file: "broker/shard/relocated.go",
			old:  "q.lowestNeeded() >=",
			new:  "q.groups.Lowest() >=",

			caught: by("cluster/tests/queues", "TestQueueWithoutGroupsKeepsRelocatedMessagesAcrossARestart"),
		},
		{
			name: "keep-relocated-messages-after-a-trim",
			why:  "R19: trimmed messages would still be delivered.",
			file: "broker/shard/relocated.go",
			old:  "return x.message.Offset >= p.floor(p.log.horizon) &&",
			new:  "return",

			caught: by("cluster/tests/queues", "TestTrimDeletesRelocatedMessages"),
		},
		{
			name: "let-relocation-undo-a-pending-trim",
			why:  "R19: the log's start would move back, into deleted segments.",
			file: "broker/shard/compact.go",
			old:  "ev.Head.From != c.log.pendingStart()",
			new:  "ev.Head.From != c.log.start",

			caught: by("broker/shard", "TestCompactionDoesNotUndoAPendingTrim"),
		},
	}
}
