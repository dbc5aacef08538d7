// SPDX-License-Identifier: Apache-2.0

package main

// throttleRules are the rules by which a group limits its running jobs and their starts.
func throttleRules() []mutation {
	return append(throttleDeliveryRules(), throttleSlotRules()...)
}

func throttleDeliveryRules() []mutation {
	return []mutation{
		{
			name: "throttle-prefetches",
			why:  "Q26: prefetched jobs would take the slots of idle workers, and start together.",
			file: "broker/group/dispatch.go",
			old:  "		return c.Credit.TakeStartable(n)\n",
			new:  "		return c.Credit.Take(n)\n",

			caught: by("broker/shard", "TestThrottledGroupPrefetchesNothing"),
		},
		{
			name: "throttle-lane-ignores-its-capacity",
			why:  "Q26: a worker with one handler would hold the slots of all shards.",
			file: "broker/internal/delivery/queue/pool.go",
			old:  "		most = min(most, p.startable)\n",
			new:  "		most = max(most, p.startable)\n",

			caught: by("broker/internal/delivery/queue", "TestThrottledShardsShareTheLanesCapacity"),
		},
		{
			name: "throttle-consumer-keeps-its-surplus",
			why:  "Q26: each broker would buffer a job for the same free handler.",
			file: "client/internal/prefetch/prefetch.go",
			old:  "	case d.throttled:\n",
			new:  "	case d.throttled && false:\n",

			caught: by("client/internal/prefetch", "TestThrottledMessagesBeyondTheFreeHandlersAreReleased"),
		},
		{
			name: "throttle-starves-a-loop-that-collects",
			why:  "A loop that has declared nothing would never get its second message.",
			file: "client/internal/prefetch/capacity.go",
			old:  "max(b.cfg.Concurrency-b.out, b.starts.readers)",
			new:  "b.cfg.Concurrency - b.out",

			caught: by("client/internal/prefetch", "TestWaitingReaderRaisesTheCapacity"),
		},
		{
			name: "throttle-starves-a-far-broker",
			why:  "A busy worker would run only the jobs of its nearest broker.",
			file: "client/internal/prefetch/capacity.go",
			old:  "\t\td.lane.noteLoss(d.shard, d.arrived)\n",
			new:  "",

			caught: by("client/internal/prefetch", "TestEveryShardOfAThrottledGroupGetsItsTurn"),
		},
		{
			name: "throttle-keeps-a-handler-for-a-silent-broker",
			why:  "One broker would stop the jobs of all shards.",
			file: "client/internal/prefetch/prefetch.go",
			old:  "\tat = sooner(at, b.endLateTurn(now))\n",
			new:  "",

			caught: by("client/internal/prefetch", "TestEveryShardOfAThrottledGroupGetsItsTurn"),
		},
		{
			name: "throttle-ends-with-its-consumers",
			why:  "Q26: each receive of a gateway would get a new burst.",
			file: "broker/group/registry.go",
			old:  "	g.work = nil\n	g.charge(g.usage())\n",
			new:  "	g.work, g.throttle = nil, nil\n	g.charge(g.usage())\n",

			caught: by("broker/shard", "TestRateOutlastsTheLastConsumer"),
		},
		{
			name: "throttle-refunds-an-old-delivery",
			why:  "Q26: two jobs would start in one interval.",
			file: "broker/group/throttle_rate.go",
			old:  "	if deliveryID == b.latest {\n",
			new:  "	if deliveryID <= b.latest {\n",

			caught: by("broker/shard", "TestOnlyTheLatestReleaseReturnsItsShareOfTheRate"),
		},
		{
			name: "throttle-spares-retries-and-suspects",
			why:  "Q26: a failing job would call its service as fast as it can.",
			file: "broker/group/dispatch.go",
			old:  "g.throttle != nil && g.throttle.passOver(it.key)",
			new:  "g.throttle != nil && g.throttle.passOver(0)",

			caught: by("broker/shard", "TestRetriesAndSuspectsObeyTheLimitOfTheirKey"),
		},
	}
}

func throttleSlotRules() []mutation {
	return []mutation{
		{
			name: "throttle-frees-the-slots-of-a-lost-worker",
			why:  "Q25: its jobs may still be running.",
			file: "broker/shard/groups.go",
			old:  "			if !ev.Orderly || ev.Dismissed {\n",
			new:  "			if ev.Dismissed {\n",

			caught: by("cluster/tests/explore/queues", "TestMaxRunningHoldsThroughCrashes"),
		},
		{
			name: "throttle-frees-the-slots-of-a-dismissed-worker",
			why:  "Q25: a worker whose lane the broker ends keeps running its jobs.",
			file: "broker/internal/delivery/queue/member.go",
			old:  "	ev.Dismissed = !l.leaving\n",
			new:  "	ev.Dismissed = false\n",

			caught: by("broker/internal/delivery/queue", "TestOnlyAConsumersOwnLeaveFreesItsSlots"),
		},
		{
			name: "throttle-frees-a-slot-at-its-timeout",
			why:  "Q25: the worker learns of the timeout only from its next extension.",
			file: "broker/group/claims.go",
			old:  "		n++\n		g.keepSlot(&c)\n",
			new:  "		n++\n",

			caught: by("broker/shard", "TestSlotRestsIfItsClaimEndsWithoutItsWorkersWord"),
		},
		{
			name: "throttle-inherits-no-slots",
			why:  "Q25: twice as many jobs would run after a change of leader.",
			file: "broker/group/throttle_slots.go",
			old:  "	if count == 0 || g.env.predecessor == 0 {\n",
			new:  "	if count >= 0 {\n",

			caught: by("cluster/tests/explore/queues", "TestMaxRunningHoldsThroughCrashes"),
		},
		{
			name: "throttle-inherits-only-a-lowered-limit",
			why:  "Q25: acks would free slots while the jobs of a higher limit still run.",
			file: "broker/group/throttle_slots.go",
			old:  "if !g.updatedWithin(excessLasts, g.env.asOf) {",
			new:  "if true {",

			caught: by("broker/shard", "TestLoweredLimitHoldsThroughAChangeOfLeader"),
		},
		{
			name: "throttle-forgets-long-jobs-above-its-limit",
			why:  "Q25: a new leader would trust a limit that long jobs still exceed.",
			file: "broker/group/throttle_slots.go",
			old:  "return slots > 0 &&",
			new:  "return slots < 0 &&",

			caught: by("broker/shard", "TestLoweredLimitHoldsThroughAChangeOfLeader"),
		},
		{
			name: "overdue-priorities-follow-a-cycle",
			why:  "Keys that take turns would each get only one priority.",
			file: "broker/group/backlog.go",
			old:  "goldenStep = 0x9e3779b97f4a7c15",
			new:  "goldenStep = 3 << 61",

			caught: by("broker/shard", "TestNoPriorityOfAnyKeyStarves"),
		},
		{
			name: "throttle-reuses-a-slot-before-the-commit",
			why:  "Q25: after a crash, the repeated ack would free the slot of the job that took its place.",
			file: "broker/group/throttle_slots.go",
			old:  "s.committing[0].sequence < t.g.env.mark {",
			new:  "s.committing[0].sequence <= t.g.env.undo.sequence {",

			caught: by("cluster/tests/explore/queues", "TestMaxRunningHoldsThroughCrashes"),
		},
		{
			name: "throttle-counts-a-repeated-nack",
			why:  "Q25: the previous leader may have reused that slot.",
			file: "broker/group/throttle_slots.go",
			old:  "	freesInherited := token.acks() && x.Resets",
			new:  "	freesInherited := x.Resets",

			caught: by("broker/shard", "TestAckFromThePreviousLeaderFreesOneSlot"),
		},
		{
			name: "throttle-new-leader-forgets-the-jobs-of-keys",
			why:  "Q25: a key's urgent job would run concurrently with its job from before a restart.",
			file: "broker/group/throttle_takeover.go",
			old:  "			t.occupyKey(key)\n",
			new:  "",

			caught: by("broker/shard", "TestKeyLimitHoldsThroughAChangeOfLeader"),
		},
		{
			name: "throttle-counts-keys-before-it-has-read-them",
			why:  "Q25: a message that is not loaded yet may have a running job.",
			file: "broker/group/throttle_takeover.go",
			old:  "g.passed.gap(w.loader.scan) < g.takeover.end || ",
			new:  "",

			caught: by("broker/shard", "TestKeysWaitWhileEarlierJobsAreUnread"),
		},
	}
}
