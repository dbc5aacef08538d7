// SPDX-License-Identifier: Apache-2.0

package main

// kafkaFetchRules are the rules by which compression, its cache and sessions keep a consumer's records intact.
func kafkaFetchRules() []mutation {
	return []mutation{
		{
			name: "kafka-fetch-in-a-codec-that-the-consumer-lacks",
			why:  "A consumer would stop at the first batch of a topic whose compression.type was ignored before.",
			file: "kafka/internal/codec/codec.go",
			old:  "	case r.Codec == None, usable.Has(r.Codec):\n",
			new:  "	case r.Codec == None, usable != 0:\n",

			caught: by("cluster/tests/kafka", "TestConsumersGetOnlyCodecsThatTheyHave"),
		},
		{
			name: "kafka-fetch-prepared-records-in-a-dropped-codec",
			why:  "A consumer would get a codec that its topic no longer declares.",
			file: "kafka/internal/fetch/partition_reader.go",
			old:  "return r.prepared == nil || (limit >= r.lastLimit && codecs == r.codecs)",
			new:  "return r.prepared == nil || limit >= r.lastLimit",

			caught: by("cluster/tests/kafka", "TestChangeOfCodecAppliesToTheNextFetch"),
		},
		{
			name: "kafka-fetch-a-cached-batch-of-another-log",
			why:  "A tenant that forges a header would read another's records.",
			file: "kafka/internal/fetch/converter.go",
			old:  "cacheKey{shard, [batch",
			new:  "cacheKey{control.ShardRef{}, [batch",

			caught: by("kafka/internal/fetch", "TestCacheTellsBatchesAndFormatsApart"),
		},
		{
			name: "kafka-original-of-another-log",
			why:  "A tenant could learn what another has produced.",
			file: "kafka/internal/fetch/originals.go",
			old:  "originalKey{shard: shard, header",
			new:  "originalKey{header",

			caught: by("kafka/internal/fetch", "TestOriginalServesOnlyItsOwnBatch"),
		},
		{
			name: "kafka-original-by-its-checksum",
			why:  "A writer could show consumers records that were never stored.",
			file: "kafka/internal/fetch/originals.go",
			old:  "maphash.Bytes(c.seed, produced)",
			new:  "maphash.Bytes(c.seed, nil)",

			caught: by("kafka/internal/fetch", "TestOriginalServesOnlyItsOwnBatch"),
		},
		{
			name: "kafka-original-in-a-missing-codec",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/fetch/originals.go",
			old:  "!found || !accepted.Has(o.Codec)",
			new:  "!found",

			caught: by("kafka/internal/fetch", "TestOriginalServesOnlyItsOwnBatch"),
		},
		{
			name: "kafka-original-with-attributes",
			why:  "Consumers at the tail would get other bytes than those of a backlog.",
			file: "kafka/internal/records/original.go",
			old:  "case head.attributes != 0:",
			new:  "case false:",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-with-offset-gaps",
			why:  "Consumers would see offsets that the log has not assigned.",
			file: "kafka/internal/records/original.go",
			old:  "case head.offsetDelta != l.count:",
			new:  "case false:",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-with-a-first-time-delta",
			why:  "Consumers would see shifted timestamps.",
			file: "kafka/internal/records/original.go",
			old:  "case head.timeDelta != millis-l.firstTime:",
			new:  "case false:",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-with-padded-varints",
			why:  "Consumers at the tail would get other bytes than those of a backlog.",
			file: "kafka/internal/records/original.go",
			old:  "case l.size != len(plain):",
			new:  "case false:",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-with-extras",
			why:  "Consumers at the tail would get other bytes than those of a backlog.",
			file: "kafka/internal/records/produced.go",
			old:  "s.likeness.differs = true",
			new:  "s.likeness.differs = false",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-with-replaced-timestamps",
			why:  "Consumers at the tail would get other bytes than those of a backlog.",
			file: "kafka/internal/records/original.go",
			old:  "case to.Timestamps.Replace:",
			new:  "case to == nil:",

			caught: by("kafka/internal/records", "TestOnlyRecordsThatAFetchWouldRepeatHaveAnOriginal"),
		},
		{
			name: "kafka-original-in-s2",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/decompress.go",
			old:  "d.lenient = true // it may be a block",
			new:  "d.lenient = false // it may be a block",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-in-a-newer-xerial",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/decompress.go",
			old:  "string(versions) != xerialVersions",
			new:  "versions == nil",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-in-two-gzip-members",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/decompress.go",
			old:  "d.lenient = true // some libraries",
			new:  "d.lenient = false // some libraries",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-in-two-zstd-frames",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "c.Done() // some libraries ignore a second",
			new:  "!c.Bad // some libraries ignore a second",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-with-a-wide-window",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "case h.WindowSize > maxWindow, ",
			new:  "case ",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-without-its-size",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "!h.HasFCS && plainSize > maxUnsized",
			new:  "plainSize < 0*maxUnsized",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-in-two-lz4-frames",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "c.Done() // some libraries ignore another",
			new:  "!c.Bad // some libraries ignore another",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-in-linked-blocks",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "flags&^optional != lz4Version1|lz4Independent",
			new:  "flags&^optional|lz4Independent != lz4Version1|lz4Independent",

			caught: by("kafka/internal/records", "TestOnlyFramingThatEveryLibraryReadsHasAnOriginal"),
		},
		{
			name: "kafka-original-with-a-short-lz4-ending",
			why:  "A consumer would stop at a batch that its library cannot read.",
			file: "kafka/internal/records/portable.go",
			old:  "(match == 0 || hasEnding)",
			new:  "(match >= 0 || hasEnding)",

			caught: by("kafka/internal/records", "TestLZ4BlockMustEndAsLiblz4Expects"),
		},
		{
			name: "kafka-fetch-a-cached-part-of-a-batch",
			why:  "A consumer would skip the records before the offset at which another one began.",
			file: "kafka/internal/fetch/partition_reader.go",
			old:  "		if costly && whole {\n",
			new:  "		if costly || whole {\n",

			caught: by("cluster/tests/kafka", "TestConsumerInsideABatchShortensItForNoOther"),
		},
		{
			name: "kafka-fetch-omit-repeated-records-in-a-session",
			why:  "A consumer with a backlog would get no records until the high-water mark moves.",
			file: "kafka/internal/fetch/sessions.go",
			old:  "	return len(result.RecordBatches) > 0 || p.reported != before\n",
			new:  "	return p.reported != before\n",

			caught: by("cluster/tests/kafka", "TestSessionReportsOnlyNews"),
		},
		{
			name: "kafka-fetch-with-any-session-epoch",
			why:  "After a lost request, a consumer would be served from offsets that it has left.",
			file: "kafka/internal/fetch/sessions.go",
			old:  "	case r.SessionEpoch != s.epoch:",
			new:  "	case r.SessionEpoch > s.epoch:",

			caught: by("cluster/tests/kafka", "TestSessionReportsOnlyNews"),
		},
	}
}

// kafkaSkipRules keep Kafka's consumers and figures right across the skip of a restore, and a queue's holes.
func kafkaSkipRules() []mutation {
	const skips, tests = "kafka/internal/fetch/skips.go", "cluster/tests/kafka"
	return []mutation{
		{
			name: "kafka-skip-refuse-a-lost-offset-before-the-skip",
			why:  "A running consumer would reset to the end, and could miss the first records after a restore.",
			file: skips,
			old:  "if latest < offset && offset <= t.SkipTo {",
			new:  "if latest < offset && offset <= t.SkipTo && latest > t.SkipTo {",

			caught: by(tests, "TestFetchOfALostOffsetWaitsForTheSkip"),
		},
		{
			name: "kafka-skip-refuse-a-commit-before-a-deleted-skip",
			why:  "A group that had read every record would reset to the end, and miss the new ones.",
			file: "broker/shard/skips.go",
			old:  "return to > v.skipTo || v.Records(from, to) > 0",
			new:  "return true",

			caught: by(tests, "TestCommitBeforeADeletedSkipStaysInRange"),
		},
		{
			name: "kafka-skip-pass-deleted-records",
			why:  "A consumer would not learn that retention has deleted records that it has yet to read.",
			file: "broker/shard/skips.go",
			old:  " || v.Records(from, to) > 0",
			new:  "",

			caught: by(tests, "TestCommitBeforeADeletedSkipStaysInRange"),
		},
		{
			name: "kafka-pass-a-queues-deleted-messages",
			why:  "A consumer that lags on a queue would skip records without an error (R22).",
			file: "kafka/internal/fetch/partition_reader.go",
			old:  "	case r.compacted: //",
			new:  "	case r.compacted || r.next > 0: //",

			caught: by(tests, "TestConsumerGetsAnErrorAtAQueuesDeletedJobs"),
		},
		{
			name: "kafka-share-reset-skips-relocated-messages",
			why:  "A reset to the earliest offset would skip a queue's oldest jobs, which it would then delete.",
			file: "kafka/internal/shareapi/seek.go",
			old:  "case offset == bounds.Earliest:",
			new:  "case offset > bounds.Latest:",

			caught: by(tests, "TestShareGroupAtTheEarliestOffsetKeepsAQueuesOldJobs"),
		},
	}
}
