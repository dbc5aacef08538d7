// SPDX-License-Identifier: Apache-2.0

package main

// deliveryRules are the rules for delivering records and gaps to readers, reopening shards and
// checking access.
func deliveryRules() []mutation {
	return []mutation{
		{
			name: "register-after-reading-history",
			why:  "R1: records committed in between would be missed.",
			file: "broker/internal/delivery/fanout/fanout.go",
			old:  "	if h.ended != nil || at != h.pos.Sequence {\n",
			new:  "	if h.ended != nil {\n",

			caught: by("broker/internal/delivery/fanout", "TestJoinWithoutGapOrRepeat"),
		},
		{
			name: "watch-registered-after-the-snapshot",
			why:  "A put during the snapshot, to a key that the snapshot has passed, would be missed.",
			file: "broker/cache/admit.go",
			old:  "		pos, err = f.register()\n",
			new:  "	pos = f.shard.Hub().Position()\n	if f.sub == nil {\n		pos, err = f.register()\n	}\n",
			also: []edit{{
				"broker/cache/catchup.go",
				"	return n, true, f.done(s.watch)\n",
				"	_, _ = f.register()\n	return n, true, f.done(s.watch)\n",
			}},

			caught: by("broker/cache", "TestWatchIsRegisteredBeforeItsSnapshot"),
		},
		{
			name: "ignore-an-added-filter",
			why:  "An added filter applies from the position that the call returns.",
			file: "broker/internal/delivery/fanout/reselect.go",
			old:  "	keyfilter.Add(h.index, g, come)\n",
			new:  "	_ = come\n",

			caught: by("broker/internal/delivery/fanout", "TestReselect"),
		},
		{
			name: "return-an-expired-key",
			why:  "A key is absent from its deadline on, even before the sweep reaches it.",
			file: "broker/cache/cache.go",
			old:  "return (e.Until != 0 && e.Until <= a.now) || e.Sequence < a.sequence || (!e.Carried && e.Offset < a.offset)",
			new:  "return e.Sequence < a.sequence || (!e.Carried && e.Offset < a.offset)",

			caught: by("broker/cache", "TestReadsAgainstAModel"),
		},
		{
			name: "fan-out-less-than-is-committed",
			why:  "R1: every batch below the hub's position must have been offered to subscribers.",
			file: "broker/internal/shards/leader/deliver.go",
			old:  "		} else if c.Batch.HasOffsets() {\n",
			new:  "		} else if false {\n",

			caught: by("cluster/tests/streams", "TestLastWillIsPublishedWhenTheConnectionIsLost"),
		},
		{
			name: "drop-records-without-a-gap",
			why:  "R2: every loss is reported.",
			file: "broker/internal/delivery/fanout/queue.go",
			old:  "			q.dropped = note(q.dropped, shard, it.offsets())\n",
			new:  "",

			caught: by("broker/internal/delivery/fanout", "TestFilteredLoss"),
		},
		{
			name: "advance-the-position-past-an-unreported-loss",
			why:  "R2: a subscriber that resumes there would never learn of the loss.",
			file: "broker/stream/progress.go",
			old:  "		s.gap(p, lost.From, lost.To, wire.GapDropped)\n		p.next",
			new:  "		_ = lost\n		p.next",

			caught: by("cluster/tests/streams", "TestLossIsReportedBeforeThePositionPassesIt"),
		},
		{
			name: "skip-retention-without-a-gap",
			why:  "R2: a reader that retention overtakes learns which offsets it missed.",
			file: "broker/stream/history.go",
			old:  "		s.gap(p, p.next, start.Offset, wire.GapRetention)\n",
			new:  "		p.next = max(p.next, start.Offset)\n",

			caught: by("cluster/tests/bubble", "TestRetentionByAgeOverDays"),
		},
		{
			name: "read-trimmed-records-inside-a-batch",
			why:  "R19: the shard starts at exactly the requested offset.",
			file: "broker/stream/history.go",
			old:  "p.next < start.Offset || p.seq < start.Sequence {",
			new:  "p.seq < start.Sequence {",

			caught: by("broker/host", "TestTrimInsideAReadersBatch"),
		},
		{
			name: "deliver-records-that-do-not-match-the-filter",
			why:  "R10: a filtered subscription gets only the records that match.",
			file: "broker/stream/examine.go",
			old:  "		if !all {\n",
			new:  "		if !all && len(keep) == 0 {\n",

			caught: by("cluster/tests/streams", "TestFilters"),
		},
		{
			name: "send-a-settlement-to-the-subscribers",
			why:  "A batch's settlement names consumers' claims, and no client may see it.",
			file: "broker/internal/delivery/fanout/match.go",
			old:  "	return keep, len(keep) == b.Count() && !b.HasSettlement()\n",
			new:  "	return keep, len(keep) == b.Count()\n",

			caught: by("broker/stream", "TestSettlementsAreNotDelivered"),
		},
		{
			name: "send-a-settlement-to-live-subscribers",
			why:  "A live subscriber must not see a batch's settlement either.",
			file: "broker/internal/delivery/fanout/match.go",
			old:  "	case n == e.Batch.Count() && !e.Batch.HasSettlement():\n",
			new:  "	case n == e.Batch.Count():\n",

			caught: by("broker/internal/delivery/fanout", "TestSettlementsAreNotDelivered"),
		},
		{
			name: "reopen-without-truncating-after-a-failed-flush",
			why:  "S7: unflushed batches would be read back from the page cache, although their publishes failed with an unknown outcome.",
			file: "broker/internal/replication/replicaloop/lone.go",
			old:  "l.log.truncateTo = new(l.log.state().Flushed)",
			new:  "_ = l.log.truncateTo",

			caught: by("broker/host", "TestFailedFlush"),
		},
		{
			name: "acknowledge-after-a-failed-flush",
			why:  "S2: a failed flush acknowledges nothing.",
			file: "broker/internal/replication/replicaloop/lone.go",
			old:  "\tl.shard.FlushFailed(l.shard.Now(), err)\n",
			new:  "\tl.shard.Commit(l.shard.Now(), l.log.state().Length, shard.Quorum{})\n\tl.shard.FlushFailed(l.shard.Now(), err)\n",

			caught: by("cluster/tests/bubble", "TestFailingFlushes"),
		},
		{
			name: "run-a-round-after-a-failed-flush", why: "Requests that were never written would get an unknown outcome.",
			file: "broker/internal/replication/replicaloop/lone.go", old: "return l.failed != nil && !l.readOnly", new: "return false",
			caught: by("broker/host", "TestPublishQueuedDuringAFailedFlushIsRefused"),
		},
		{
			name: "keep-reopening-a-damaged-shard",
			why:  "R6: a damaged shard stays closed until an operator has looked at it.",
			file: "broker/host/replicas.go",
			old:  "case result.Damaged:",
			new:  "case result.Damaged && false:",

			caught: by("cluster/tests/node", "TestStatusNamesADamagedShard"),
		},
		{
			name: "serve-without-a-grant",
			why:  "S12: no operation crosses a tenant.",
			file: "broker/ingress/lane.go",
			old:  "	if found && claims.Allows(action, rl.Name) {\n",
			new:  "	if found {\n",

			caught: by("cluster/tests/streams", "TestTenantsAreIsolated"),
		},
		{
			name: "keep-a-connection-with-an-expired-token",
			why:  "S12: a token's expiry also applies to an open connection.",
			file: "broker/ingress/grace.go",
			old:  "	c.close(code.Unauthenticated, \"the token has expired\")\n",
			new:  "	_ = code.Unauthenticated\n",

			caught: by("cluster/tests/streams", "TestTokenExpiresOnLiveConnection"),
		},
		{
			name: "grace-for-a-token-that-expired-before-the-outage",
			why:  "S12: the token grace covers only tokens that the control plane could not renew.",
			file: "broker/ingress/grace.go",
			old:  "min(p.Outage(), p.TokenGrace)",
			new:  "p.TokenGrace",

			caught: by("cluster/tests/bubble", "TestTokenGraceCoversOnlyTokensThatExpireInTheOutage"),
		},
		{
			name: "grace-unused-by-the-client",
			why:  "F7: a client presents its expired token if it cannot get a new one.",
			file: "client/credential.go",
			old:  "	case token == \"\":\n",
			new:  "	case token == \"\" || !fresh:\n",

			caught: by("cluster/tests/bubble", "TestClientOutlivesItsTokenDuringAnOutage"),
		},
		{
			name: "never-renew-the-certificate",
			why:  "O3: the certificate is renewed automatically before it expires.",
			file: "controlplane/server.go",
			old:  "		if renewed, err := s.certs.Renew(); err != nil {\n",
			new:  "		if renewed, err := false, error(nil); err != nil {\n",

			caught: byLong("cluster/tests/bubble", "TestCertificateIsRenewedWhileTheNodeRuns"),
		},
	}
}

// historyRules are the rules by which history yields to live traffic.
func historyRules() []mutation {
	return []mutation{
		{
			name: "history-without-rests",
			why:  "Replays would keep the broker from reading requests.",
			file: "broker/internal/reading/historypool/pool.go",
			old:  "	s.used += used\n",
			new:  "",

			caught: by("broker/internal/reading/historypool", "TestPermitRestsUntilTheNetworkIsPolled"),
		},
		{
			name: "history-rests-without-a-poll",
			why:  "Requests would stay unread for 10 ms at a time.",
			file: "broker/internal/reading/historypool/poller.go",
			old:  "return !written",
			new:  "return true",

			caught: by("broker/internal/reading/historypool", "TestYieldLetsWaitingInputBeRead"),
		},
		{
			name: "history-of-one-tenant-first",
			why:  "One tenant's replays would stop those of all others.",
			file: "broker/internal/reading/historypool/waitlist.go",
			old:  "	w.order = append(w.order[1:], t)\n",
			new:  "",

			caught: by("broker/internal/reading/historypool", "TestTenantsAndTheirClassesAlternate"),
		},
		{
			name: "history-permit-kept-during-a-write",
			why:  "Subscribers that stop reading would hold up compaction and all other replays.",
			file: "broker/stream/stream.go",
			old:  "	s.job.Suspend()\n",
			new:  "",

			caught: by("broker/stream", "TestSubscribersThatStopReadingHoldNoSlot"),
		},
		{
			name: "history-permit-for-a-follower-that-writes-need",
			why:  "Publishes would wait behind replays.",
			file: "broker/replica/catch_up.go",
			old:  " || !c.commitsWithout(f) {",
			new:  " {",

			caught: by("broker/replica", "TestFollowerThatWritesDependOnNeedsNoSlot"),
		},
	}
}
