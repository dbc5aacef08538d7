// SPDX-License-Identifier: Apache-2.0

package main

// callRules are the rules of calls and their replies. The simulator's checker must notice each.
func callRules() []mutation {
	const (
		sim   = "cluster/tests/sim"
		table = "broker/group/calls.go"
		core  = "broker/shard/calls.go"
	)
	return []mutation{
		{
			name: "call-claim-ages-while-its-reply-uploads",
			why:  "Q1: a slow link fails no attempt.",
			file: "broker/internal/delivery/queue/transit.go",
			old:  "		l.uploadedAt = now\n",
			new:  "		l.uploadedAt = time.Time{}\n",

			caught: by("cluster/tests/queues", "TestRepliesOnAThinLinkRunEachCallOnce"),
		},
		{
			name: "call-compaction-drops-replies",
			why:  "Q17: a reply would be deleted with its segment.",
			file: core,
			old:  "\t\t\tq.groups.RelocateReply(r.Reply, r.Sequence)\n",
			new:  "\t\t\t_ = r\n",

			caught: by(sim, "TestCallsSurviveRestarts"),
		},
		{
			name: "call-checkpoint-omits-outcomes",
			why:  "Q17: a new leader would not find the outcomes of earlier segments.",
			file: table,
			old:  "batch.OutcomeEntries(rows)",
			new:  "batch.OutcomeEntries(rows[:0])",

			caught: by(sim, "TestCallsSurviveTheirLeaders"),
		},
		{
			name: "call-second-reply-replaces-the-first",
			why:  "Q16: a caller would get two replies to one call.",
			file: "broker/group/calls_reply.go",
			old:  "if t.Replies && g.env.calls.awaits(g, t.Offset) {",
			new:  "if _, ended := tree(&g.env.calls.outcomes).Get(t.Offset); t.Replies && (ended || g.env.calls.awaits(g, t.Offset)) {",

			caught: by(sim, "TestCallsSurviveRestarts"),
		},
		{
			name: "call-any-group-replies",
			why:  "Q16: a caller would get the reply of a group that it did not name.",
			file: table,
			old:  "return ok && c.Group == g.id",
			new:  "return ok && c.Group != 0",

			caught: by(sim, "TestCallsSurviveRestarts"),
		},
		{
			name: "call-owner-is-not-checked",
			why:  "Q19: a publisher would read the replies of others.",
			file: core,
			old:  "if !known || (o.Owner != ev.Owner && !ev.AnyOwner) { // one error, so that a caller cannot detect the calls of others",
			new:  "if !known { // one error, so that a caller cannot detect the calls of others",

			caught: by(sim, "TestCallsSurviveRestarts"),
		},
		{
			name: "call-error-reply-without-a-caller-vanishes",
			why:  "A failed job would leave neither a reply nor a dead letter.",
			file: "broker/group/settle.go",
			old:  "if t.Op == ErrorReply && !g.env.calls.awaits(g, t.Offset) {",
			new:  "if false {",

			caught: by("broker/shard", "TestErrorReplyWithoutACallerBecomesADeadLetter"),
		},
		{
			name: "call-deadline-binds-every-group",
			why:  "A group that lags would never see calls that ran.",
			file: core,
			old:  "	p.Batch, p.Derived = made, true\n",
			new:  "	_ = made\n",

			caught: by("broker/shard", "TestDeadlineBindsOnlyTheGroupThatReplies"),
		},
		{
			name: "call-deadline-is-not-replayed",
			why:  "Q3: after a failover, a seek would run calls whose callers have left.",
			file: "broker/shard/calls.go",
			old:  "		q.groups.KeepDeadlines(b, e.Rows)\n",
			new:  "",

			caught: by("broker/shard", "TestDeadlineOutlivesItsCall"),
		},
		{
			name: "seek-ignores-stored-call-deadlines",
			why:  "Q3: after a restart, a seek would run the calls of older segments whose callers have left.",
			file: "broker/group/loader.go",
			old:  "Scan{Group: g, From: l.scan, Calls: g.mayRepeatCalls()}",
			new:  "Scan{Group: g, From: l.scan}",

			caught: by("cluster/tests/queues", "TestSeekAfterARestartRunsNoCallPastItsDeadline"),
		},
		{
			name: "call-deadline-outlives-a-rollback",
			why:  "Q1: the message that takes the offset of a lost call would expire.",
			file: table,
			old:  "		t.deadlines.truncate(c.Offset)\n",
			new:  "",

			caught: by("broker/shard", "TestDeadlineOfARolledBackCallIsForgotten"),
		},
		{
			name: "call-trim-deletes-a-later-outcome",
			why:  "Q17: the first message that a trim keeps would lose its outcome.",
			file: "broker/group/calls_shard.go",
			old:  "		if at < offset {\n",
			new:  "		if at <= offset {\n",

			caught: by("broker/shard", "TestTrimKeepsTheOutcomesOfLaterMessages"),
		},
		{
			name: "call-failed-trim-deletes-outcomes",
			why:  "Q17: outcomes would be deleted without a committed decision.",
			file: "broker/group/calls_shard.go",
			old:  "func() { t.load(gone) }",
			new:  "func() {}",

			caught: by("broker/shard", "TestTrimThatIsRolledBackKeepsTheOutcomes"),
		},
		{
			name: "call-outlives-its-dead-letter",
			why:  "Q18: the caller of a rejected message would wait until its deadline.",
			file: table,
			old:  "t.endWithin(g, span{e.Offset, e.Offset + 1}, state, e.Error)",
			new:  "t.endWithin(g, span{}, state, e.Error)",

			caught: by(sim, "TestCallsSurviveRestarts"),
		},
	}
}
