// SPDX-License-Identifier: Apache-2.0

package main

// clientRules are the rules for the outcomes that the client reports and the batches that it may
// resend.
func clientRules() []mutation {
	return []mutation{
		{
			name: "report-a-possibly-stored-batch-as-refused",
			why:  "R5: refused means certainly not stored.",
			file: "client/internal/order/response.go",
			old:  "			it.onWire, it.maybe = false, true\n",
			new:  "			it.onWire = false\n",

			caught: by("client/internal/order", "TestLostConnectionLeavesTheOutcomeUnknown"),
		},
		{
			name: "resend-a-possibly-stored-batch-under-a-new-id",
			why:  "S7: the shard cannot detect the duplicate under another producer id.",
			file: "client/internal/order/response.go",
			old:  "		if it.maybe {\n			lost = it\n",
			new:  "		if it.maybe && false {\n			lost = it\n",

			caught: by("client/internal/order", "TestEvictedProducerReportsUnknownOutcomes"),
		},
		{
			name: "restart-a-deadline-with-each-attempt",
			why:  "A call that has waited in the client would start after its caller has left.",
			file: "client/call.go",
			old:  "max(m.TTL-waited, ",
			new:  "max(m.TTL-0*waited, ",

			caught: by("cluster/tests/queues", "TestDeadlineCountsTheTimeInTheClient"),
		},
		{
			name: "change-every-setting-of-a-group",
			why:  "A change would undo a concurrent change of another setting.",
			file: "client/group_settings.go",
			old:  "Keep: settings.EqualFields(before)}",
			new:  "Keep: 0}",

			caught: by("cluster/tests/bubble", "TestConcurrentChangesOfDifferentSettingsAreAllKept"),
		},
		{
			name: "change-every-setting-of-a-schedule",
			why:  "A change would undo a concurrent change of another setting.",
			file: "client/schedule.go",
			old:  "Keep: settings.UnchangedFields(&before)}",
			new:  "Keep: 0 * settings.UnchangedFields(&before)}",

			caught: by("cluster/tests/queues", "TestScheduleChangesFromTheSameSettingsAreAllKept"),
		},
		{
			name: "transfer-outlives-its-producer",
			why:  "A shard that has forgotten the producer stores the resend again.",
			file: "client/internal/order/progress.go",
			old:  "		at = limit\n",
			new:  "",

			caught: by("client/internal/order", "TestTransferEndsBeforeTheShardForgetsItsProducer"),
		},
		{
			name: "move-a-batch-that-may-be-stored",
			why:  "S7: the other shard cannot detect the duplicate.",
			file: "client/internal/order/order.go",
			old:  "		if it.maybe || !want(it.Value) {\n",
			new:  "		if !want(it.Value) {\n",

			caught: by("client/internal/order", "TestWithdrawKeepsBatchesThatMayBeStored"),
		},
		{
			name: "move-a-batch-after-later-records",
			why:  "S5: a shard stores each publisher's records in order.",
			file: "client/publish_failover.go",
			old:  "(f.number > to.health.lastAdded || !f.unawaited.Load())",
			new:  "(f.number > 0 || !f.unawaited.Load())",

			caught: by("cluster/tests/bubble", "TestAvoidingAShardKeepsOrderAndStoresOnce"),
		},
		{
			name: "let-an-earlier-opener-displace-a-later-one",
			why:  "R14: both subscriptions would end.",
			file: "broker/stream/holders.go",
			old:  "by != nil && by.holder.Replaces(x.holder) {",
			new:  "by != nil && by.holder.Replaces(x.holder) && false {",

			caught: by("cluster/tests/bubble", "TestOpenersOfADurableNameHaveOneWinner"),
		},
		{
			name: "read-buffered-records-after-a-takeover",
			why:  "R14: the replaced reader would process the new holder's records.",
			file: "client/subscribe_leg.go",
			old:  "\t\t\ts.dropUnread(err)\n",
			new:  "\t\t\t_ = s.dropUnread\n",

			caught: by("cluster/tests/bubble", "TestTakeoverIsReportedBeforeBufferedRecords"),
		},
		{
			name: "hold-responses-without-credit",
			why:  "A reader that is behind would wait in Commit forever.",
			file: "broker/stream/stream.go",
			old:  "\ts.takeNotes()\n",
			new:  "\tif !s.outOfCredit() {\n\t\ts.takeNotes()\n\t}\n",

			caught: by("cluster/tests/bubble", "TestCommitDoesNotWaitForTheBacklog"),
		},
		{
			name: "name-an-abandoned-predecessor",
			why:  "S5: the shard would wait for it forever.",
			file: "client/internal/order/order.go",
			old:  "	it.Previous = l.settled\n	if l.cursor > 0 {\n",
			new:  "	it.Previous = it.Sequence - 1\n	if l.cursor > 0 {\n",

			caught: by("client/internal/order", "TestSuccessorSkipsAnAbandonedBatch"),
		},
		{
			name: "resend-before-all-responses-arrive",
			why:  "S7: a response could refer to either of two writes of a batch.",
			file: "client/internal/order/response.go",
			old:  "	if l.rewind && len(l.owed) == 0 {\n",
			new:  "	if l.rewind {\n",

			caught: by("client/internal/order", "TestNoResendWhileAResponseIsPending"),
		},
		{
			name: "retry-without-end",
			why:  "R5: a publish fails when its delivery timeout passes.",
			file: "client/publish_add.go",
			old:  "		deadline: now.Add(l.p.cfg.deliveryTimeout),\n",
			new:  "		deadline: now.Add(10 * l.p.cfg.deliveryTimeout),\n",

			caught: by("cluster/tests/bubble", "TestLongOutage"),
		},
		{
			name: "fail-a-batch-as-out-of-order",
			why:  "R5: the error must be one that the caller can act on.",
			file: "client/internal/order/response.go",
			old:  "			l.items[i].last = l.items[0].last\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestFullDisk"),
		},
		{
			name: "resume-from-the-original-start",
			why:  "R1: each offset is delivered once, across reconnections.",
			file: "client/subscribe_shards.go",
			old:  "	if !s.placed {\n		return s.start\n	}\n	return wire.Start{",
			new:  "	if !s.placed || s.start.Kind == wire.StartEarliest {\n		return s.start\n	}\n	return wire.Start{",

			caught: by("client", "TestRetentionOvertakesADisconnectedReader"),
		},
		{
			name: "deliver-a-repeated-offset",
			why:  "R1: each offset is delivered once.",
			file: "client/subscribe_shards.go",
			old:  "	from, to := max(base, s.receive), next\n	if s.over || to <= s.receive {\n",
			new:  "	from, to := base, next\n	if s.over {\n",

			caught: by("client", "TestShardStateCoversEveryOffsetOnce"),
		},
		{
			name: "commit-a-position-among-lost-records",
			why:  "R13: a cursor that is committed past a truncation skips the new records at those offsets.",
			file: "client/cursors.go",
			old:  "{ResumeAt(position), Durable(name),",
			new:  "{FromEarliest(), Durable(name),",

			caught: by("cluster/tests/streams", "TestCommitCursorStopsAtATruncation"),
		},
		{
			name: "skip-from-a-token-to-a-later-cursor",
			why:  "R1: a reader whose database was restored would miss the records in between.",
			file: "client/position.go",
			old:  "case sh.receive < cursor.Offset && !s.cfg.laterCursorWins:",
			new:  "case false:",

			caught: by("cluster/tests/streams", "TestTokenBehindTheCursorIsRefused"),
		},
		{
			name: "start-a-new-durable-name-at-the-end",
			why:  "A reader that starts just after its publisher would skip the first records.",
			file: "client/subscribe_options.go",
			old:  "s.kind = wire.StartEarliest // the broker",
			new:  "s.kind = wire.StartLatest // the broker",

			caught: by("cluster/tests/streams", "TestNewDurableNameStartsAtTheEarliestRecord"),
		},
		{
			name: "drop-records-by-default",
			why:  "R1: a plain subscription would miss most of a burst.",
			file: "broker/stream/start.go",
			old:  "case wire.PolicyDropNew:",
			new:  "case wire.PolicyDropNew, wire.PolicyDefault:",

			caught: by("cluster/tests/streams", "TestPlainSubscriptionGetsAWholeBurst"),
		},
		{
			name: "pass-deleted-records-by-default",
			why:  "R2: a reader that does not look for gaps would take a part of the records for all of them.",
			file: "client/subscribe_stream.go",
			old:  "return s.cfg.skipLost ||",
			new:  "return true ||",

			caught: by("cluster/tests/streams", "TestSubscriptionEndsIfItsNextRecordsAreDeleted"),
		},
		{
			name: "pass-deleted-records-if-durable",
			why:  "R2: a durable reader that does not look for gaps would lose records in silence.",
			file: "client/subscribe_stream.go",
			old:  "return s.cfg.skipLost ||",
			new:  "return s.cfg.skipLost || s.cfg.durable != \"\" ||",

			caught: by("cluster/tests/streams", "TestOvertakenDurableReaderFails"),
		},
		{
			name: "skip-lost-records-to-the-end",
			why:  "R2: the remedy for an overtaken cursor skips no record that still exists.",
			file: "client/cursors.go",
			old:  "next: o.Earliest,",
			new:  "next: o.Latest,",

			caught: by("cluster/tests/streams", "TestSkipLostRecordsMovesOnlyOvertakenCursors"),
		},
		{
			name: "report-a-partly-stored-call-as-fatal",
			why:  "R5: fatal means that no shard has stored anything.",
			file: "client/errors.go",
			old:  "return e == nil || e.Class == Unknown",
			new:  "return e != nil && e.Class == Unknown",

			caught: by("cluster/tests/caches", "TestPartlyStoredBatchIsUnknown"),
		},
		{
			name: "commit-past-the-current-record",
			why:  "R13: a record counts as read only when the next one is requested.",
			file: "client/durable.go",
			old:  "; read && held {\n",
			new:  "; read && held && false {\n",

			caught: by("cluster/tests/streams", "TestPositionsAreCommittedAutomatically"),
		},
		{
			name: "commit-into-the-current-batch",
			why:  "R13: a batch counts as read only when the next one is requested.",
			file: "client/durable.go",
			old:  "!held || rec.Offset < from {",
			new:  "!held || rec.Offset != from {",

			caught: by("cluster/tests/queues", "TestBatchCountsAsReadWhenTheNextIsRequested"),
		},
		{
			name: "cancel-running-jobs-at-a-signal",
			why:  "Each deploy would interrupt the running jobs.",
			file: "client/consume_work.go",
			old:  "g.handle(jobs, ",
			new:  "g.handle(ctx, ",

			caught: by("cluster/tests/queues", "TestSignalDuringShortJobsRunsEachOnce"),
		},
		{
			name: "report-a-clean-end-despite-a-lost-job",
			why:  "Work would return nil although a job runs again.",
			file: "client/consume_work.go",
			old:  "case g.unsettled != nil:",
			new:  "case false:",

			caught: by("cluster/tests/queues", "TestWorkReportsAJobThatIsLostWhileItDrains"),
		},
		{
			name: "ack-a-job-whose-handler-did-not-return",
			why:  "A job would be lost after a panic or runtime.Goexit.",
			file: "client/consume_handle.go",
			old:  "*result = notReturned",
			new:  "_ = notReturned",

			caught: by("cluster/tests/queues", "TestPanicValueThatEndsItsGoroutineFailsTheAttempt"),
		},
		{
			name: "never-renew-the-token",
			why:  "R1: a connection outlives its tokens.",
			file: "client/internal/link/conn.go",
			old:  "	return max(time.Until(c.expires)/2, minRefresh)\n",
			new:  "	return 24 * time.Hour\n",

			caught: by("cluster/tests/bubble", "TestIdleForHours"),
		},
		{
			name: "report-a-change-that-a-page-has-shown",
			why:  "S10: the repeated change would take the reader back to an older value.",
			file: "client/internal/fold/queue.go",
			old:  "		if !seen {\n",
			new:  "		if true || seen {\n",

			caught: by("client/internal/fold", "TestFoldEqualsTheStore"),
		},
		{
			name: "forget-changes-that-overflowed",
			why:  "S10: live changes that overflow the buffer during catch-up must be read again.",
			file: "client/internal/fold/fold.go",
			old:  "	if s.missed {\n		return w.fallBehind(",
			new:  "	if false {\n		return w.fallBehind(",

			caught: by("client/internal/fold", "TestOverflowedChangesAreReadAgain"),
		},
		{
			name: "amend-a-possibly-stored-batch",
			why:  "S7: the shard may hold the original under that sequence, and would acknowledge the amended batch as its duplicate.",
			file: "client/internal/order/response.go",
			old:  "		if it.maybe || it.verdict.complete || !fix(it.Value) {\n",
			new:  "		if it.verdict.complete || !fix(it.Value) {\n",

			caught: by("client/internal/order", "TestAmendedBatchKeepsItsSequence"),
		},
		{
			name: "commit-cursors-past-lost-publishes",
			why:  "A relay would resume after the inputs of the records that Close could not store.",
			file: "client/durable.go",
			old:  "if !s.c.mayCommit(flushing) {",
			new:  "if !s.c.mayCommit(flushing) && false {",

			caught: by("cluster/tests/streams", "TestCloseLogsLostRecordsAndCommitsNoCursor"),
		},
		{
			name: "trim-during-a-dry-run",
			why:  "The console runs a dry run before it asks for consent.",
			file: "gateway/internal/httpapi/trim.go",
			old:  "if in.DryRun {",
			new:  "if false {",

			caught: by("gateway/internal/httpapi", "TestTrimDeletesWhatItsDryRunReported"),
		},
		{
			name: "receive-returns-an-unrecorded-start",
			why:  "A worker without a start window runs whatever it receives, so a crash would not count.",
			file: "gateway/internal/httpapi/queues.go",
			old:  "if err == nil && !in.reportsStarts {",
			new:  "if false {",

			caught: by("gateway/internal/httpapi", "TestWorkerWithoutAWindowStartsNoMessageTwice"),
		},
	}
}
