// SPDX-License-Identifier: Apache-2.0

package main

import "slices"

// kafkaRules are the rules by which the Kafka listener keeps producers from losing or repeating records.
func kafkaRules() []mutation {
	return append([]mutation{
		{
			name: "kafka-report-an-unknown-outcome-as-refused",
			why:  "A producer would conclude that a stored batch is missing.",
			file: "kafka/internal/protocol/errors.go",
			old:  "		out.Code = errcode.RequestTimedOut\n",
			new:  "		out.Code = errcode.NotLeaderOrFollower\n",

			caught: by("kafka/internal/produce", "TestUnknownOutcomeIsNeverRefusedOrResent"),
		},
		{
			name: "kafka-blame-the-successor-of-a-failed-batch",
			why:  "A sequence error makes a producer start a new epoch, and store its retries twice.",
			file: "kafka/internal/produce/chain.go",
			old:  "		return c.inherited\n",
			new:  "		return protocol.PartitionError(err)\n",

			caught: by("kafka/internal/produce", "TestSuccessorInheritsRetriableFailure"),
		},
		{
			name: "kafka-leave-an-unknown-outcome-to-a-plain-producer",
			why:  "Its retry would get a new sequence, and be stored twice.",
			file: "kafka/internal/produce/results.go",
			old:  "	case p.uncertain && mayPass(err) &&",
			new:  "	case false && mayPass(err) &&",

			caught: by("cluster/tests/kafka", "TestPlainProducerLearnsTheOutcomeOfAStall"),
		},
		{
			name: "kafka-begin-a-producer-with-any-batch",
			why:  "The batch would overtake a predecessor, whose retry would then be refused.",
			file: "kafka/internal/produce/chain.go",
			old:  "code.ProducerUnknown && c.isOldest(l):",
			new:  "code.ProducerUnknown:",

			caught: by("kafka/internal/produce", "TestUnknownProducerBeginsOnlyWithItsOldestBatch"),
		},
		{
			name: "kafka-accept-a-replaced-epoch",
			why:  "A straggler would repeat records that its producer has sent again in a newer epoch.",
			file: "broker/shard/epochs.go",
			old:  "	case p.Epoch.Number < newest.epoch.Number:",
			new:  "	case false:",

			caught: by("broker/shard", "TestOlderEpochIsFenced"),
		},
		{
			name: "kafka-let-pending-batches-fill-the-window",
			why:  "After a rollback, the retry of a committed batch would be stored twice.",
			file: "broker/shard/producers.go",
			old:  "p.window[kafkaWindow-1].base < ceiling",
			new:  "p.window[0].base < ceiling",

			caught: by("broker/shard", "TestRollbackRestoresEpochAndWindow"),
		},
		{
			name: "kafka-count-producers-as-native-after-a-checkpoint",
			why:  "Short-lived Kafka producers would lock native ones out after a restart.",
			file: "broker/shard/producers.go",
			old:  "			out = append(out, epoch.entry(id))\n",
			new:  "			_ = epoch\n",

			caught: by("broker/shard", "TestKafkaProducersHaveTheirOwnLimit"),
		},
		{
			name: "kafka-take-restarted-sequences-for-retries",
			why:  "A new batch would be acknowledged, but not stored.",
			file: "broker/ingress/publish.go",
			old:  "r.Publish.RetryWindow = 5",
			new:  "r.Publish.RetryWindow = 0",
			also: []edit{{"broker/shard/epochs.go", "kafkaWindow = 5", "kafkaWindow = 50"}},

			caught: by("cluster/tests/kafka", "TestOnlyTheLastFiveBatchesCanBeRetried"),
		},
		{
			name: "kafka-continue-a-position-in-another-log",
			why:  "A consumer would skip the first records of a topic that was created again.",
			file: "kafka/internal/fetch/fetch.go",
			old:  "	if certain {\n",
			new:  "	if !certain {\n",

			caught: by("cluster/tests/kafka", "TestPositionInADeletedLogIsRefusedOnce"),
		},
		{
			name: "kafka-trust-a-forced-leader-beyond-its-epochs",
			why:  "A consumer would keep a position in records that the forced leader never had.",
			file: "kafka/internal/epoch/epoch.go",
			old:  "if found < asked && following.Lossy {",
			new:  "if found > asked && following.Lossy {",

			caught: by("kafka/internal/epoch", "TestEndIsWhereAClientsViewDiverges"),
		},
		{
			name: "kafka-move-the-position-past-prepared-records",
			why:  "A consumer would skip the records that were converted for its next fetch.",
			file: "kafka/internal/fetch/partition_reader.go",
			old:  "	r.moveTo(sent, next)\n",
			new:  "	r.moveTo(sent, max(next, r.next))\n",

			caught: by("cluster/tests/kafka", "TestFetchesAtRandomOffsetsAndLimitsSkipNothing"),
		},
		{
			name: "kafka-take-a-retry-for-the-next-wrap",
			why:  "A retry would get another sequence than its original.",
			file: "kafka/internal/produce/chain.go",
			old:  "		previous -= protocol.SequenceSpace\n",
			new:  "		previous += 0\n",

			caught: by("kafka/internal/produce", "TestSequencesContinueAcrossTheWrap"),
		},
	}, slices.Concat(kafkaFetchRules(), bulkRules(), kafkaSparseRules(), kafkaGroupRules(), kafkaShareGroupRules(), kafkaTransactionRules(), placementRules())...)
}

// kafkaLoginRules concern Kafka connections whose tokens are revoked or have expired.
func kafkaLoginRules() []mutation {
	return []mutation{
		{
			name: "kafka-serve-a-suspended-connection",
			why:  "S12: a revoked token has no access while the listener gets the next one.",
			file: "broker/ingress/lane.go",
			old:  "if s := l.conn.suspended.Load(); s != nil {",
			new:  "if s := l.conn.suspended.Load(); s != nil && false {",

			caught: by("broker/ingress", "TestSuspendedConnectionHasNoAccess"),
		},
		{
			name: "kafka-suspend-a-remote-client",
			why:  "Any client could keep its connection after its key is revoked.",
			file: "broker/ingress/hello.go",
			old:  "if c.inProcess() {",
			new:  "if true {",

			caught: by("broker/ingress", "TestRemoteClientIsNeverSuspended"),
		},
		{
			name: "kafka-serve-an-expired-token",
			why:  "S12: the listener itself serves metadata and groups, so the broker cannot refuse those.",
			file: "kafka/request.go",
			old:  "err = c.suspension.Await(ctx)",
			new:  "err = nil",

			caught: by("cluster/tests/kafka", "TestIdleClientRenewsAnExpiredToken"),
		},
		{
			name: "kafka-close-before-the-responses",
			why:  "A producer that is not idempotent would store its records again.",
			file: "kafka/conn_finish.go",
			old:  "	defer timer.Stop()\n	c.drain()\n",
			new:  "	defer timer.Stop()\n",

			caught: by("cluster/tests/kafka", "TestConnectionGetsItsResponsesBeforeItEnds"),
		},
	}
}
