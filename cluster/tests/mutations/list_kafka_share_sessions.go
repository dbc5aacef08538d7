// SPDX-License-Identifier: Apache-2.0

package main

// shareSessionRules are the rules by which a share session loses no message, and confirms only what is settled.
func shareSessionRules() []mutation {
	const rules, tests = "kafka/internal/sharesession", "cluster/tests/kafka"
	return []mutation{
		{
			name: "share-ack-a-gap",
			why:  "S8: a record that the client could not read would be lost.",
			file: rules + "/acknowledge.go",
			old:  `Op: wire.SettleNack, Reason: "a Kafka client could not read it"`,
			new:  "Op: wire.SettleAck",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-the-claims-before-a-batch",
			why:  "S8: an accept would also end records that the member is still processing.",
			file: rules + "/acknowledge.go",
			old:  "len(batches) > 0 && c.Offset >= uint64(batches[0].First) {",
			new:  "len(batches) > 0 && (len(batches[0].Types) == 1 || c.Offset >= uint64(batches[0].First)) {",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-the-held-part-of-a-request",
			why:  "A member would be told that an accept has failed, and the record would never return.",
			file: rules + "/acknowledge.go",
			old:  "	case missing > 0:\n",
			new:  "	case missing == named:\n",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-settle-without-asking-the-shard",
			why:  "If one lock had expired, the others of the refused request would be settled.",
			file: rules + "/acknowledge.go",
			old:  "named == 1 && batches[0].Types[0] != Renew:",
			new:  "batches[0].Types[0] != Renew:",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-join-a-release-to-an-accept",
			why:  "S8: a released record would be acked with its neighbor.",
			file: rules + "/acknowledge.go",
			old:  "follows && last.Op == how.Op && last.Reason == how.Reason {",
			new:  "follows {",

			caught: by(rules, "TestAcknowledgementsBecomeSettlements"),
		},
		{
			name: "share-serve-a-repeated-request",
			why:  "Its acknowledgements would settle a later delivery of their offsets.",
			file: rules + "/session.go",
			old:  "r.Epoch != s.epoch:",
			new:  "r.Epoch > s.epoch:",

			caught: by(rules, "TestRefusedRequestChangesNothing"),
		},
		{
			name: "share-acquire-the-offsets-between-records",
			why:  "The member would acknowledge records of other members, and of nobody.",
			file: rules + "/claims.go",
			old:  "ranges[n-1].Last+1 == offset &&",
			new:  "ranges[n-1].Last < offset &&",

			caught: by(rules, "TestResponseAcquiresExactlyItsRecordsInOrder"),
		},
		{
			name: "share-confirm-a-refused-accept",
			why:  "S8: a record would return after its accept was confirmed.",
			file: "kafka/internal/sharefetch/settle.go",
			old:  "		case refused > 0:\n",
			new:  "		case refused < 0:\n",

			caught: by(tests, "TestShareSessionDoesNotConfirmAnAcceptThatTheShardRefuses"),
		},
		{
			name: "share-close-takes-a-shared-last-attempt",
			why:  "Q2: a close would make dead letters of records that the application has never seen.",
			file: rules + "/attempts.go",
			old:  "c.Isolated && limit > 1",
			new:  "limit > 1",

			caught: by(rules, "TestCloseTakesALastAttemptOnlyFromAnIsolatedClaim"),
		},
		{
			name: "share-deliver-last-attempts-together",
			why:  "Q2: one bad record would make dead letters of its whole poll.",
			file: rules + "/attempts.go",
			old:  "maxAttempts > 1 && attempt >= maxAttempts",
			new:  "maxAttempts > 1 && attempt > maxAttempts",

			caught: by(rules, "TestResponsesHalveAsAttemptsRunOut"),
		},
	}
}
