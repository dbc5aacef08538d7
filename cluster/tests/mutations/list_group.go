// SPDX-License-Identifier: Apache-2.0

package main

// groupRules are the rules of consumer groups: claims, settlements and their durability.
func groupRules() []mutation {
	const (
		groups  = "cluster/tests/explore/queues"
		walks   = "TestWalks"
		claims  = "broker/group/claims.go"
		settle  = "broker/group/settle.go"
		applied = "broker/group/state.go"
	)
	return []mutation{
		{
			name: "queue-a-released-message-ahead-of-the-scan",
			why:  "S8: the scan would queue it again, and two consumers would hold it.",
			file: claims,
			old:  "if !c.parked && offset >= g.work.loader.scan {",
			new:  "if false {",

			caught: by("broker/shard", "TestMessageReleasedDuringAReloadHasOneHolder"),
		},
		{
			name: "count-an-offer-that-was-not-accepted",
			why:  "Q2: a poison message would take the suspects that wait for it along to the dead letters.",
			file: "broker/group/unsettled.go",
			old:  "	if c.awaitsStart() || c.deliveryID > delivered {",
			new:  "	if c.prefetched || c.deliveryID > delivered {",

			caught: by("cluster/tests/queues", "TestWaitingSuspectKeepsItsLastAttempt"),
		},
		{
			name: "deliver-before-the-reset-commits",
			why:  "A failover could lose the reset, and its fencing tokens would outrank the new leader's.",
			file: "broker/group/group.go",
			old:  "return g.env.mark < g.stableAt",
			new:  "return false",

			caught: by("broker/shard", "TestDeliveryWaitsForResetToCommit"),
		},
		{
			name: "end-consumers-before-the-deletion-commits",
			why:  "A failover could restore the group after its consumers have stopped permanently.",
			file: "broker/group/registry.go",
			old:  " && r.deleting[0].stableAt <= r.env.mark {",
			new:  " {",

			caught: by("broker/shard", "TestConsumersOutliveUncommittedDeletion"),
		},
		{
			name: "skip-messages-relocated-before-they-were-loaded",
			why:  "Q1: a message that is relocated before its group has loaded it would never be delivered.",
			file: "broker/group/loader.go",
			old:  "	l.followStart()\n	for i, b := range x.Batches {\n",
			new:  "	l.scan = max(l.scan, g.env.log.start)\n	for i, b := range x.Batches {\n",

			caught: by("broker/shard", "TestMessageRelocatedBeforeLoadingIsDelivered"),
		},
		{
			name: "list-before-the-relocated-messages-are-indexed",
			why:  "A listing would omit the relocated messages after a failover, without an error.",
			file: "broker/group/browse.go",
			old:  "case log.relocated == nil || log.relocated.Ready():",
			new:  "case true:",

			caught: by("broker/internal/delivery/queue", "TestListingWaitsForTheIndexOfRelocatedMessages"),
		},
		{
			name: "restart-the-running-time-at-each-extension",
			why:  "A hung job whose worker extends its claim would look as if it had just started.",
			file: settle,
			old:  "if c.awaitsStart() { // later extensions",
			new:  "if true { // later extensions",

			caught: by("gateway/internal/httpapi", "TestJobsInFlightComeLongestFirstAcrossShards"),
		},
		{
			name: "list-a-state-without-the-delay-index",
			why:  "A page of delayed jobs would read every ready job before them.",
			file: "broker/internal/delivery/queue/browse.go",
			old:  "if b.f.States == wire.MessageReady || b.f.States == wire.MessageDelayed {",
			new:  "if false {",

			caught: by("broker/internal/delivery/queue", "TestPageOfAStateReadsLittleBesideAMillionMessages"),
		},
		{
			name: "list-without-following-a-relocation",
			why:  "A listing would omit a message that compaction relocates while it is read.",
			file: "broker/internal/delivery/queue/browse.go",
			old:  "if f.list[i] == tried {",
			new:  "if true {",

			caught: by("broker/internal/delivery/queue", "TestListingFollowsMessagesThatAreRelocatedMeanwhile"),
		},
		{
			name: "deliver-despite-a-rollback",
			why:  "S8: two consumers would hold the message, the new one and the one whose claim is restored.",
			file: "broker/group/step.go",
			old:  "	s.recall(deliveries)\n",
			new:  "	_ = deliveries\n",

			caught: by("broker/shard", "TestOneHolderAfterARolledBackTimeout"),
		},
		{
			name: "advance-before-the-dead-letter",
			why:  "S8: a crash between the two entries would leave a message that is neither outstanding, settled nor dead.",
			file: claims,
			old:  "		g.add(batch.Dead{\n",
			new: "		g.add(batch.Settled{Group: g.id, Ranges: []batch.OffsetRange{{From: offset, To: offset + 1}}})\n" +
				"		g.env.fx.size = partBytes\n		g.add(batch.Dead{\n",

			caught: by(groups, walks),
		},
		{
			name: "confirm-a-settlement-before-the-mark",
			why:  "S9: a crash would undo a confirmed settlement.",
			file: "broker/shard/groups.go",
			old:  "	for _, a := range responses {\n		q.replies.respondAfterPending(a, eff)\n",
			new:  "	for _, a := range responses {\n		eff.Answers = append(eff.Answers, a)\n",

			caught: by(groups, walks),
		},
		{
			name: "ignore-the-delivery-number-of-a-token",
			why:  "A late ack would settle a message that another consumer holds.",
			file: settle,
			old:  "		return c, ok && c.deliveryID == deliveryID\n",
			new:  "		return c, ok\n",

			caught: by(groups, walks),
		},
		{
			name: "keep-a-delay-in-memory-only",
			why:  "After a restart the message would be redelivered without its delay.",
			file: claims,
			old:  "	g.add(a)\n	g.work.backlog.loadParked(a)\n",
			new:  "	delayedItem := a\n	a.Due = 0\n	g.add(a)\n	g.work.backlog.loadParked(delayedItem)\n",

			caught: by(groups, walks),
		},
		{
			name: "count-a-postponement-as-an-attempt",
			why:  "Q2: a message that only waits would become a dead letter.",
			file: claims,
			old:  "Attempts: c.attempts, Due: due}",
			new:  "Attempts: c.attempts + 1, Due: due}",

			caught: by(groups, walks),
		},
		{
			name: "keep-ended-attempts-in-memory-only",
			why:  "Each restart would reset the count, so a poison message would never become a dead letter.",
			file: claims,
			old:  "	g.add(a)\n	g.work.backlog.loadParked(a)\n",
			new:  "	g.apply(a, false)\n	g.work.backlog.loadParked(a)\n",

			caught: by(groups, walks),
		},
		{
			name: "free-a-key-before-its-settlement-is-committed",
			why:  "A crash could redeliver a message after the next one of its key was delivered.",
			file: "broker/group/group.go",
			old:  "		g.addFreed(freed{g.env.undo.sequence, key})\n",
			new:  "		g.free(key)\n",

			caught: by(groups, walks),
		},
		{
			name: "count-no-attempt-of-a-consumer-that-died",
			why:  "A message that crashes its consumer would crash all of them.",
			file: "broker/group/members.go",
			old:  "		if orderly || !claims",
			new:  "		if orderly || true || !claims",

			caught: by(groups, walks),
		},
		{
			name: "count-an-attempt-of-an-unsent-message",
			why:  "A lost connection would make dead letters of messages that no consumer has seen.",
			file: "broker/group/unsettled.go",
			old:  "	if c.awaitsStart() || c.deliveryID > delivered {",
			new:  "	if c.awaitsStart() {",

			caught: by(groups, walks),
		},
		{
			name: "deliver-an-uncommitted-message",
			why:  "S4: a crash could remove a message that a consumer is processing.",
			file: "broker/shard/publish.go",
			old:  "	c.keys.appended(now, p.Batch)\n",
			new:  "	c.keys.appended(now, p.Batch)\n	c.queue.groups.Committed(p.Batch)\n",

			caught: by(groups, walks),
		},
		{
			name: "restore-a-claim-that-another-consumer-holds",
			why:  "S8: a message has one holder, even after a failed write.",
			file: claims,
			old:  "			if g.claimed(e.offset) || c.to",
			new:  "			if c.to",

			caught: by("broker/shard", "TestOneHolderAfterALostTimeout"),
		},
		{
			name: "accept-an-old-ack-of-a-redelivered-message",
			why:  "The current holder would do its work in vain and have its ack refused.",
			file: settle,
			old:  "	case !ack || g.delivered.has(offset) || !g.outstanding(offset):\n",
			new:  "	case !ack || !g.outstanding(offset):\n",

			caught: by(groups, "TestOldAckOfARedeliveredMessageIsRefused"),
		},
		{
			name: "restart-the-delivery-numbers",
			why:  "An old token would match a new claim.",
			file: "broker/group/group.go",
			old:  "	w.loader.restart()\n",
			new:  "	w.loader.restart()\n	g.deliveryID = 0\n",

			caught: by(groups, walks),
		},
		{
			name: "leave-dead-letters-out-of-checkpoints",
			why:  "S8: a restart would lose them.",
			file: applied,
			old:  "		out = append(out, g.dead[o])\n",
			new:  "		_ = g.dead[o]\n",

			caught: by(groups, "TestCheckpointsKeepMessageOutcomes"),
		},
		{
			name: "leave-ended-attempts-out-of-checkpoints",
			why:  "A restart would lose the messages that wait for a retry.",
			file: applied,
			old:  "		out = append(out, g.parked[o])\n",
			new:  "		_ = g.parked[o]\n",

			caught: by(groups, walks),
		},
		{
			name: "never-expire-a-claim",
			why:  "A consumer that hangs would keep its message.",
			file: claims,
			old:  "	t.deadlines.add(claimRun{c.deadline, c.deliveryID, offset, 1})\n",
			new:  "",

			caught: by(groups, walks),
		},
		{
			name: "let-claims-outlive-a-seek",
			why:  "S8: the message would be redelivered while a consumer still holds it.",
			file: "broker/group/operations.go",
			old:  "func (g *Group) seek(e batch.Group) {\n	g.endAll()\n",
			new:  "func (g *Group) seek(e batch.Group) {\n",

			caught: by(groups, walks),
		},
		{
			name: "start-a-group-in-a-pending-deletion",
			why:  "The group would wait forever for the deleted messages.",
			file: "broker/group/log.go",
			old:  "return max(l.start, l.gone) }",
			new:  "return l.start }",

			caught: by("broker/shard", "TestGroupStartsAfterAPendingDeletion"),
		},
		{
			name: "hold-the-key-of-a-lost-message",
			why:  "No other message of that key would ever be delivered.",
			file: "broker/group/group.go",
			old:  "			g.freeLater(c.key)\n			g.work.claims.revoke(o, c)\n",
			new:  "			g.work.claims.revoke(o, c)\n",

			caught: by("broker/shard", "TestTrimFreesTheKeyOfAClaimedMessage"),
		},
		{
			name: "store-a-publish-whose-claim-is-lost",
			why:  "Ack and publish are atomic: the message's new holder will publish the result too.",
			file: "broker/shard/groups.go",
			old:  "	return &x, q.groups.Holds(&x)\n",
			new:  "	return &x, nil\n",

			caught: by(groups, walks),
		},
		{
			name: "deliver-expired-messages",
			why:  "An expired message is never delivered.",
			file: "broker/group/dispatch.go",
			old:  "	if it.expires != 0 && it.expires <= g.env.asOf {\n",
			new:  "	if it.expires != 0 && it.expires <= g.env.asOf && false {\n",

			caught: by(groups, walks),
		},
		{
			name: "keep-a-settled-message-parked",
			why:  "S9: a message that waits for a retry would be redelivered after it was settled.",
			file: applied,
			old:  "			s.unpark(o)\n",
			new:  "			_ = o\n",

			caught: by(groups, walks),
		},
	}
}

// claimRules are the rules by which stalls cost no attempts, and prefetched messages expire.
func claimRules() []mutation {
	return []mutation{
		{
			name: "claims-rank-again-for-each-expiry",
			why:  "Q2: each prefetched message would reach the front in its turn, and fail an attempt untried.",
			file: "broker/group/unsettled.go",
			old:  "	if c.deliveryID > c.to.ranking.upTo {",
			new:  "	if true {",

			caught: by("broker/shard", "TestTimeoutCountsOnlyForMessagesThatMayHaveBegun"),
		},
		{
			name: "claims-of-a-lost-consumer-end-before-all-are-judged",
			why:  "Q2: a prefetched message would take the place of the job before it, and fail an attempt untried.",
			file: "broker/group/members.go",
			old:  "		started = append(started, h)\n",
			new:  "		claims.fail(h.offset, h.claim, g.env.asOf, batch.DeadAttempts, consumerLost)\n",

			caught: by("broker/shard", "TestDeathAfterATimeoutSparesPrefetchedMessages"),
		},
		{
			name: "claims-age-during-a-stall",
			why:  "Q1: a stall of the broker would fail the jobs that are running.",
			file: "broker/internal/shards/leader/round.go",
			old:  "	s.skipStall(r.Now)\n",
			new:  "",

			caught: by("cluster/tests/queues", "TestStalledDiskDoesNotAgeClaims"),
		},
		{
			name: "claims-trust-a-delayed-reading-of-the-time",
			why:  "Q3: a message that expired on its way would be started.",
			file: "client/internal/prefetch/expiry.go",
			old:  "	if reading >= c.time(now) {",
			new:  "	if true {",

			caught: by("cluster/tests/queues", "TestMessageThatExpiresOnItsWayDoesNotStart"),
		},
	}
}
