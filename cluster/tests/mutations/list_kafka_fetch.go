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
			old:  "limit >= r.lastLimit && codecs == r.codecs\n",
			new:  "limit >= r.lastLimit\n",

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
