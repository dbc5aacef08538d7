// SPDX-License-Identifier: Apache-2.0

package main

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
