// SPDX-License-Identifier: Apache-2.0

package main

// groupRules are those of consumer groups: who has a message, what becomes of it, and when that may be relied on.
func groupRules() []mutation {
	const (
		groups  = "cluster/explore/queues"
		walks   = "TestWalks"
		claims  = "broker/group/claims.go"
		settle  = "broker/group/settle.go"
		applied = "broker/group/state.go"
	)
	return []mutation{
		{
			name: "count-an-offer-that-was-not-accepted",
			why:  "Q2: a poison message would take the suspects that wait for it along to the dead letters.",
			file: "broker/group/members.go",
			old:  "started = !h.claim.offered",
			new:  "started = true",

			caught: by("cluster/queues", "TestWaitingSuspectKeepsItsLastAttempt"),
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
			name: "pass-over-what-was-carried-unread",
			why:  "Q1: what was carried before its group has read it would wait for ever.",
			file: "broker/group/load.go",
			old:  "	l.followStart()\n	for _, b := range x.Batches {\n",
			new:  "	l.scan = max(l.scan, g.env.log.start)\n	for _, b := range x.Batches {\n",

			caught: by("broker/shard", "TestCarriedBeforeItWasRead"),
		},
		{
			name: "hand-out-behind-a-write-that-failed",
			why:  "S8: who got the message would hold it beside the one whose claim is there again.",
			file: "broker/group/step.go",
			old:  "	s.recall(deliveries)\n",
			new:  "	_ = deliveries\n",

			caught: by("broker/shard", "TestOneHolderAfterATimeoutThatIsCutOff"),
		},
		{
			name: "advance-before-the-dead-letter",
			why:  "S8: between the two a crash leaves a message that is neither outstanding nor settled nor dead.",
			file: claims,
			old:  "		g.add(batch.Dead{\n",
			new: "		g.add(batch.Settled{Group: g.id, Ranges: []batch.OffsetRange{{From: offset, To: offset + 1}}})\n" +
				"		g.env.fx.size = partBytes\n		g.add(batch.Dead{\n",

			caught: by(groups, walks),
		},
		{
			name: "confirm-a-settlement-before-the-mark",
			why:  "S9: a crash would undo what was answered.",
			file: "broker/shard/groups.go",
			old:  "	for _, a := range responses {\n		q.replies.respondAfterPending(a, eff)\n",
			new:  "	for _, a := range responses {\n		eff.Answers = append(eff.Answers, a)\n",

			caught: by(groups, walks),
		},
		{
			name: "take-a-token-without-its-hand-out-number",
			why:  "A late ack would settle what somebody else works on.",
			file: settle,
			old:  "		return c, ok && c.deliveryID == deliveryID\n",
			new:  "		return c, ok\n",

			caught: by(groups, walks),
		},
		{
			name: "keep-a-delay-in-memory-only",
			why:  "After a restart the message would be there at once.",
			file: claims,
			old:  "	g.add(a)\n	g.work.backlog.loadParked(a)\n",
			new:  "	delayedItem := a\n	a.Due = 0\n	g.add(a)\n	g.work.backlog.loadParked(delayedItem)\n",

			caught: by(groups, walks),
		},
		{
			name: "keep-ended-attempts-in-memory-only",
			why:  "Each restart would set the count back, and a message that nobody can process never becomes a dead letter.",
			file: claims,
			old:  "	g.add(a)\n	g.work.backlog.loadParked(a)\n",
			new:  "	g.apply(a, false)\n	g.work.backlog.loadParked(a)\n",

			caught: by(groups, walks),
		},
		{
			name: "free-a-key-before-its-settlement-is-committed",
			why:  "A crash could bring back the message behind which the next of its key was handed out.",
			file: "broker/group/group.go",
			old:  "		g.addFreed(freed{g.env.undo.sequence, key})\n",
			new:  "		g.free(key)\n",

			caught: by(groups, walks),
		},
		{
			name: "count-no-attempt-of-a-consumer-that-died",
			why:  "A message that kills its consumer would kill them all.",
			file: "broker/group/members.go",
			old:  "		if !orderly && h.claim.deliveryID <= delivered",
			new:  "		if !orderly && false && h.claim.deliveryID <= delivered",

			caught: by(groups, walks),
		},
		{
			name: "count-what-was-never-sent",
			why:  "A connection that is lost would make dead letters of messages that nobody has seen.",
			file: "broker/group/members.go",
			old:  "		if !orderly && h.claim.deliveryID <= delivered && started",
			new:  "		if !orderly && started",

			caught: by(groups, walks),
		},
		{
			name: "hand-out-what-is-not-committed",
			why:  "S4: a crash could take the message that somebody works on.",
			file: "broker/shard/publish.go",
			old:  "	c.keys.appended(now, p.Batch)\n",
			new:  "	c.keys.appended(now, p.Batch)\n	c.queue.groups.Committed(p.Batch)\n",

			caught: by(groups, walks),
		},
		{
			name: "give-back-a-claim-that-somebody-else-has",
			why:  "S8: a message has one holder, also when a write failed in between.",
			file: claims,
			old:  "			if g.claimed(e.offset) || c.to",
			new:  "			if c.to",

			caught: by("broker/shard", "TestOneHolderAfterATimeoutThatIsCutOff"),
		},
		{
			name: "take-an-earlier-ack-of-what-was-handed-out-again",
			why:  "Whoever works on it now would do so in vain, and is told that it is not his.",
			file: settle,
			old:  "	case !ack || g.delivered.has(offset) || !g.outstanding(offset):\n",
			new:  "	case !ack || !g.outstanding(offset):\n",

			caught: by(groups, walks),
		},
		{
			name: "begin-again-with-hand-out-numbers",
			why:  "A token of before would match.",
			file: "broker/group/group.go",
			old:  "	w.loader.restart()\n",
			new:  "	w.loader.restart()\n	g.deliveryID = 0\n",

			caught: by(groups, walks),
		},
		{
			name: "leave-dead-letters-out-of-checkpoints",
			why:  "S8: after a restart they would be nowhere.",
			file: applied,
			old:  "		out = append(out, s.dead[o])\n",
			new:  "		_ = s.dead[o]\n",

			caught: by(groups, "TestCheckpointsHoldWhatBecame"),
		},
		{
			name: "leave-ended-attempts-out-of-checkpoints",
			why:  "What waits for its next attempt would be passed, and forgotten.",
			file: applied,
			old:  "		out = append(out, s.parked[o])\n",
			new:  "		_ = s.parked[o]\n",

			caught: by(groups, walks),
		},
		{
			name: "let-a-claim-last-for-ever",
			why:  "A consumer that hangs would keep its message.",
			file: claims,
			old:  "	t.deadlines.add(run{c.deadline, c.deliveryID, offset, 1})\n",
			new:  "",

			caught: by(groups, walks),
		},
		{
			name: "let-claims-outlive-a-seek",
			why:  "S8: the message would be handed out a second time, beside whoever has it.",
			file: "broker/group/operations.go",
			old:  "func (g *Group) seek(cursor uint64) {\n	g.endAll()\n",
			new:  "func (g *Group) seek(cursor uint64) {\n",

			caught: by(groups, walks),
		},
		{
			name: "begin-with-what-the-log-is-giving-up",
			why:  "The group would wait for it for ever.",
			file: "broker/group/log.go",
			old:  "return max(l.start, l.gone) }",
			new:  "return l.start }",

			caught: by("broker/shard", "TestBeginningBehindWhatIsGivenUp"),
		},
		{
			name: "hold-the-keys-of-what-is-lost",
			why:  "No other message of that key would ever be handed out.",
			file: "broker/group/group.go",
			old:  "			g.freeLater(c.key)\n			g.work.claims.end(o, c)\n",
			new:  "			g.work.claims.end(o, c)\n",

			caught: by("broker/shard", "TestKeyOfWhatIsLostIsFree"),
		},
		{
			name: "store-what-comes-with-a-lost-claim",
			why:  "Consume, process, produce is one: what was produced from a message that somebody else has is stored by him.",
			file: "broker/shard/groups.go",
			old:  "	return &x, q.groups.Holds(&x)\n",
			new:  "	return &x, nil\n",

			caught: by(groups, walks),
		},
		{
			name: "hand-out-expired-messages",
			why:  "A message that has expired is not handed out.",
			file: "broker/group/dispatch.go",
			old:  "	if it.expires != 0 && it.expires <= g.env.asOf {\n",
			new:  "	if it.expires != 0 && it.expires <= g.env.asOf && false {\n",

			caught: by(groups, walks),
		},
		{
			name: "settle-a-message-that-was-retried-without-its-retry",
			why:  "S9: what waits for its next attempt would come again after it was settled.",
			file: applied,
			old:  "			s.unpark(o)\n",
			new:  "			_ = o\n",

			caught: by(groups, walks),
		},
	}
}
