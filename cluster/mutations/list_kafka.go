// SPDX-License-Identifier: Apache-2.0

package main

// kafkaRules are the rules by which the Kafka listener keeps producers from losing or repeating records.
func kafkaRules() []mutation {
	return []mutation{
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
			name: "kafka-take-a-retry-for-the-next-wrap",
			why:  "A retry would get another sequence than its original.",
			file: "kafka/chain.go",
			old:  "		previous -= sequenceSpace\n",
			new:  "		previous += 0\n",

			caught: by("kafka", "TestSequencesContinueAcrossTheWrap"),
		},
	}
}
