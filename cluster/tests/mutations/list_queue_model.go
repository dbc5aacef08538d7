// SPDX-License-Identifier: Apache-2.0

package main

// queueModelRules show that the simulator's queue workload finds faults that the mixed one
// misses, and each way to break the promises about attempts. The others guard the rules whose absence it has found.
func queueModelRules() []mutation {
	simulated := by("cluster/tests/sim", "TestQueueFollowsItsModel")
	return []mutation{
		{
			name: "simulated-compaction-moves-a-filter", why: "Q14: a new group would get keys that its first filter does not select.",
			file: "broker/group/state.go", old: "s.passWithPosition(r.From, r.To, s.position)", new: "s.pass(r.From, r.To)",
			caught: simulated,
		},
		{
			name: "simulated-scan-moves-a-filter", why: "Q14: a changed filter would apply from wherever the scan has got.",
			file: "broker/group/filter.go", old: "if g.seeksFirst() {", new: "if false {",
			caught: simulated,
		},
		{
			name: "simulated-trimmed-copy-returns", why: "Q7: after a restart, a filtered group would bring a trimmed message back.",
			file: "broker/shard/relocated.go", old: "} else if p.stored(x) {", new: "} else if p.stored(x) || q.groups.Live(o) {",
			caught: simulated,
		},
		{
			name: "simulated-prefetched-claim-counts", why: "Q2: a crash would use the attempts of the jobs that wait for a handler.",
			file: "broker/group/unsettled.go", old: "if c.awaitsStart() || c.deliveryID", new: "if c.offered || c.deliveryID",
			caught: simulated,
		},
		{
			name: "simulated-started-claim-is-guessed", why: "Q2: a job that crashes its worker would start more often than its limit allows.",
			file: "broker/group/unsettled.go", old: "return c.to.Starts != nil || t.guessBegun(c)", new: "return t.guessBegun(c)",
			caught: simulated,
		},
		{
			name: "simulated-job-starts-ahead-twice", why: "Q2: a crashing neighbour would use up the attempts of a job that never ran.",
			file: "broker/group/unsettled.go", old: "if lastError == consumerLost || lastError == claimTimedOut {", new: "if false {",
			caught: simulated,
		},
		{
			name: "presumed-start-leaves-one-attempt", why: "Q2: a job that fails once would become a dead letter after one start.",
			file: "broker/group/unsettled.go", old: "return !s.lastAttempt(failed + 1)", new: "return true",
			caught: by("broker/internal/delivery/queue", "TestPresumedStartLeavesTwoAttempts"),
		},
		{
			name: "presumed-start-follows-a-nack", why: "Q2: two crashes of neighbours would each take an attempt of a job that waits.",
			file: "broker/group/unsettled.go", old: "if failed > 1 {", new: "if false {",
			caught: by("broker/internal/delivery/queue", "TestPresumedStartsCostAtMostOneAttempt"),
		},
		{
			name: "start-window-counts-for-each-shard", why: "A crash would cost the attempts of a window of jobs in every shard.",
			file: "broker/internal/delivery/queue/member.go", old: " - m.credit.elsewhere }", new: " }",
			caught: by("broker/internal/delivery/queue", "TestShardsShareTheStartWindow"),
		},
		{
			name: "stopping-broker-redelivers", why: "A job would run in two workers at once.",
			file: "broker/internal/delivery/queue/serve.go", old: "case l.brokerStops():", new: "case false:",
			caught: by("broker/internal/delivery/queue", "TestStoppingBrokerDeliversNothing"),
		},
		{
			name: "simulated-cancellation-keeps-the-claim", why: "A worker would start a prefetched job that was cancelled.",
			file: "broker/group/operations.go", old: "\t\tg.withdraw(o)\n", new: "",
			caught: simulated,
		},
		{
			name: "compaction-ignores-a-change-of-the-groups", why: "Q7: a group that was created or moved meanwhile would lose messages.",
			file: "broker/shard/compact.go", old: "c.leftNeeded(&ev.Head):", new: "false:",
			caught: by("broker/shard", "TestCompactionKeepsWhatAGroupNeedsSinceItBegan"),
		},
		{
			name: "compaction-ignores-unknown-copies", why: "Q7: the next leader would bring a deleted message back.",
			file: "broker/shard/relocated.go", old: "\tp.wantsAll = p.unread\n\treturn !p.unread\n", new: "\treturn true\n",
			caught: by("broker/shard", "TestCopyOfAnUnfinishedCompactionDoesNotBringAMessageBack"),
		},
	}
}
