// SPDX-License-Identifier: Apache-2.0

package main

// quietTurnRules are the rules by which a leader skips turns, and loses no wake-up.
func quietTurnRules() []mutation {
	return []mutation{
		{
			name: "quiet-leader-ignores-the-ack-that-commits",
			why:  "The batch would wait for the next check for a stall.",
			file: "broker/replica/quiet.go",
			old:  "m.Position.Length)\n\treturn q.raisesMark()",
			new:  "m.Position.Length)\n\treturn false",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "quiet-leader-ignores-the-flush-that-commits",
			why:  "A batch whose acks came first would wait for the next check for a stall.",
			file: "broker/replica/quiet.go",
			old:  "q.flushed = q.length\n\treturn q.raisesMark()",
			new:  "q.flushed = q.length\n\treturn false",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "quiet-leader-forgets-its-flush",
			why:  "The acks that follow the flush would not wake the leader.",
			file: "broker/replica/quiet.go",
			old:  "\tq.flushed = q.length\n",
			new:  "",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "quiet-leader-waits-for-its-latest-flush",
			why:  "An earlier batch would commit one flush late.",
			file: "broker/replica/quiet.go",
			old:  "return q.flushed > q.mark &&",
			new:  "return q.flushed == q.length && q.flushed > q.mark &&",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "quiet-leader-ignores-other-messages",
			why:  "A refusal or a vote would wait for the leader's next turn.",
			file: "broker/replica/quiet.go",
			old:  "if !q.active || m.Kind != Ack {",
			new:  "if !q.active {",

			caught: by("broker/replica", "TestQuietLeaderWakesForTheUnexpected"),
		},
		{
			name: "quiet-leader-ignores-a-counted-flush",
			why:  "Requests that a turn left for the end of the flush would wait.",
			file: "broker/replica/quiet.go",
			old:  "case q.flushed == q.length:",
			new:  "case false:",

			caught: by("broker/replica", "TestQuietLeaderWakesForTheUnexpected"),
		},
		{
			name: "lazy-leader-is-quiet",
			why:  "A log that commits written batches would wait for a flush.",
			file: "broker/replica/quiet.go",
			old:  "case l.log.Lazy:",
			new:  "case false:",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "leader-is-quiet-during-an-adoption",
			why:  "The change of the set would not end.",
			file: "broker/replica/quiet.go",
			old:  "case !l.adopted, c.assigned",
			new:  "case c.assigned",

			caught: by("broker/replica", "TestQuietLeaderWakesForTheUnexpected"),
		},
		{
			name: "leader-with-a-learner-is-quiet",
			why:  "The control plane would hear late of the learner's progress.",
			file: "broker/replica/quiet.go",
			old:  ", c.assigned.Replication.Learner != \"\":",
			new:  ":",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "leader-with-a-lagging-follower-is-quiet",
			why:  "A follower that has caught up would still be reported as lagging.",
			file: "broker/replica/quiet.go",
			old:  "case !f.inSync:",
			new:  "case false:",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "leader-with-unsent-batches-is-quiet",
			why:  "The ack that opens a follower's window would send it nothing.",
			file: "broker/replica/quiet.go",
			old:  "case f.next < l.log.End.Length, !f.announced:",
			new:  "case !f.announced:",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "leader-with-an-unsent-start-is-quiet",
			why:  "A follower would keep segments that the leader has deleted.",
			file: "broker/replica/quiet.go",
			old:  "l.log.End.Length, !f.announced:",
			new:  "l.log.End.Length:",

			caught: by("broker/replica", "TestSkippedTurnsWouldHaveDoneNothing"),
		},
		{
			name: "quiet-leader-ignores-a-failed-flush",
			why:  "The leader would keep a poisoned log, and not resign.",
			file: "broker/replica/quiet.go",
			old:  "case flushed < q.length:",
			new:  "case false:",

			caught: by("broker/host", "TestFailedFlushWakesTheLeader"),
		},
		{
			name: "quiet-leader-ignores-waiting-requests",
			why:  "The next round would wait for the followers, and not overlap with their flushes.",
			file: "broker/internal/replication/replicaloop/member_lead.go",
			old:  "m.shard.Busy() || m.shard.Pause() < stallCheck",
			new:  "m.shard.Pause() < stallCheck",

			caught: by("broker/host", "TestEndOfFlushStartsTheNextRound"),
		},
		{
			name: "leader-with-weak-acks-is-quiet",
			why:  "A publish with ack leader would wait for a follower.",
			file: "broker/internal/replication/replicaloop/member_lead.go",
			old:  "case m.settings.MinAck != control.AckQuorum || m.coreLog.memory:",
			new:  "case m.coreLog.memory:",

			caught: by("broker/host", "TestWeakAcksNeedEveryTurn"),
		},
		{
			name: "quiet-outlasts-a-turn",
			why:  "Acks would be judged by an outdated state.",
			file: "broker/internal/replication/clusterstate/entry.go",
			old:  "\te.quiet.End()\n",
			new:  "",

			caught: by("broker/host", "TestWeakAcksNeedEveryTurn"),
		},
	}
}
