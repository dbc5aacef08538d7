// SPDX-License-Identifier: Apache-2.0

package main

// kafkaSkipRules keep Kafka's consumers and figures right across the skip of a restore.
func kafkaSkipRules() []mutation {
	const skips, tests = "kafka/internal/fetch/skips.go", "cluster/tests/kafka"
	return []mutation{
		{
			name: "kafka-skip-refuse-a-lost-offset-before-the-skip",
			why:  "A running consumer would reset to the end, and could miss the first records after a restore.",
			file: skips,
			old:  "if latest < offset && offset <= s.end {",
			new:  "if latest < offset && offset <= s.end && latest > s.end {",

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
	}
}
