// SPDX-License-Identifier: Apache-2.0

package main

// kafkaRules are the rules by which the Kafka listener keeps producers from losing or repeating records.
func kafkaRules() []mutation {
	return append([]mutation{
		{
			name: "kafka-report-an-unknown-outcome-as-refused",
			why:  "A producer would conclude that a stored batch is missing.",
			file: "kafka/native.go",
			old:  "		out.Code = errcode.RequestTimedOut\n",
			new:  "		out.Code = errcode.NotLeaderOrFollower\n",

			caught: by("kafka", "TestUnknownOutcomeIsNeverRefusedOrResent"),
		},
		{
			name: "kafka-blame-the-successor-of-a-failed-batch",
			why:  "A sequence error makes a producer start a new epoch, and store its retries twice.",
			file: "kafka/chain.go",
			old:  "		return c.failure\n",
			new:  "		return partitionError(err)\n",

			caught: by("kafka", "TestSuccessorInheritsRetriableFailure"),
		},
		{
			name: "kafka-take-restarted-sequences-for-retries",
			why:  "A new batch would be acknowledged, but not stored.",
			file: "broker/ingress/publish.go",
			old:  "r.Publish.RetryWindow = 5",
			new:  "r.Publish.RetryWindow = 0",

			caught: by("cluster/tests/kafka", "TestOnlyTheLastFiveBatchesCanBeRetried"),
		},
		{
			name: "kafka-move-the-position-past-prepared-records",
			why:  "A consumer would skip the records that were converted for its next fetch.",
			file: "kafka/partition_reader.go",
			old:  "		p.sent, p.next, r.sent, r.next = r.sent, r.next, sent, next\n",
			new:  "		p.sent, p.next, r.sent, _ = r.sent, r.next, sent, next\n",

			caught: by("cluster/tests/kafka", "TestFetchesAtRandomOffsetsAndLimitsSkipNothing"),
		},
		{
			name: "kafka-take-a-retry-for-the-next-wrap",
			why:  "A retry would get another sequence than its original.",
			file: "kafka/chain.go",
			old:  "		previous -= sequenceSpace\n",
			new:  "		previous += 0\n",

			caught: by("kafka", "TestSequencesContinueAcrossTheWrap"),
		},
	}, kafkaGroupRules()...)
}
