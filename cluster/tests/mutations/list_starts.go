// SPDX-License-Identifier: Apache-2.0

package main

// startRules are the rules by which a Go consumer has its starts recorded.
func startRules() []mutation {
	return []mutation{
		{
			name: "go-start-before-the-response",
			why:  "Q2: a job that crashes its worker at once would use no attempt.",
			file: "client/internal/prefetch/start.go",
			old:  "	return d.start == startRecorded || b.cfg.DeferStarts",
			new:  "	return d.start != startUnrequested || b.cfg.DeferStarts",

			caught: by("client/internal/prefetch", "TestMessageStartsOnlyAfterItsBrokersResponse"),
		},
		{
			name: "go-start-before-the-acks-of-other-lanes",
			why:  "Q2: a crash would take the last attempt of a job that had finished.",
			file: "client/internal/prefetch/start.go",
			old:  "	if !d.onDemand || len(b.lanes) == 1",
			new:  "	if true || len(b.lanes) == 1",

			caught: by("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-start-expires-on-a-thin-link",
			why:  "A job would be released and downloaded again while the response waits behind other messages.",
			file: "client/internal/prefetch/transit.go",
			old:  "	l.repeatStarts(now)\n",
			new:  "",

			caught: by("client/internal/prefetch", "TestStartIsRepeatedWhileItsResponseWaitsBehindMessages"),
		},
		{
			name: "go-suspect-expires-on-a-thin-link",
			why:  "Q2: a suspect would lose its last attempt without running.",
			file: "client/internal/prefetch/suspect.go",
			old:  "auto: true",
			new:  "auto: false",

			caught: by("client/internal/prefetch", "TestAcceptanceOfASuspectIsRepeatedOnASlowLink"),
		},
		{
			name: "go-withdrawn-start-is-sent",
			why:  "Q2: a job that a relay has dropped would count as started.",
			file: "client/internal/prefetch/extend.go",
			old:  "return o == x })",
			new:  "return false })",

			caught: by("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-handler-takes-over-a-reused-offset",
			why:  "Q1: a handler would ack a job that has the offset of its lost one.",
			file: "client/internal/prefetch/adopt.go",
			old:  "case c.generation != generation:",
			new:  "case false:",

			caught: byLong("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-start-waits-for-a-silent-broker",
			why:  "One broker would stop the jobs of all shards.",
			file: "client/internal/prefetch/start.go",
			old:  "return max(b.periodLength(), minLateStart)",
			new:  "return max(b.periodLength(), time.Hour)",

			caught: by("client/internal/prefetch", "TestLateBrokerHoldsUpOnlyItsOwnMessages"),
		},
		{
			name: "go-start-on-demand-without-a-reader",
			why:  "Q2: a crash would take an attempt that the job cannot spare.",
			file: "client/internal/prefetch/start.go",
			old:  "n = needed - before",
			new:  "n = ahead - before",

			caught: by("cluster/tests/sim", "TestQueueFollowsItsModel"),
		},
		{
			name: "go-suspect-runs-with-the-jobs-of-other-shards",
			why:  "Q2: a suspect's crash would take attempts from other jobs.",
			file: "client/internal/prefetch/suspect.go",
			old:  "b.release(b.queue.empty()...)",
			new:  "b.release(b.queue.drop(func(other *delivery) bool { return other.shard == d.shard })...)",

			caught: byLong("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-handler-takes-over-the-claim-of-another-shard",
			why:  "Q1: a handler would ack a job that it has not run, because the offsets are equal.",
			file: "client/internal/prefetch/adopt.go",
			old:  "c.from.shard != s || c.Op != 0",
			new:  "c.Op != 0",

			caught: byLong("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-each-shard-gets-the-whole-limit",
			why:  "Q5: a consumer would hold its limit once for each shard.",
			file: "client/internal/prefetch/gather.go",
			old:  "share += (total + n - 1 - int(s.id)) / n",
			new:  "share += (total*n + n - 1 - int(s.id)) / n",

			caught: by("cluster/tests/sim", "TestShardedWorkersKeepTheirPromises"),
		},
		{
			name: "go-start-before-the-acks-of-its-lane",
			why:  "Q2: a crash would take the last attempt of a job that had finished.",
			file: "client/internal/prefetch/start.go",
			old:  "\t\tbuf = l.appendAllSettlements(buf, now)\n",
			new:  "",

			caught: by("client/internal/prefetch", "TestStartOnDemandNeedsAReaderAndFollowsTheAcks"),
		},
		{
			name: "go-start-outlives-its-reader",
			why:  "Q2: a crash would take the attempt of a job that no handler was about to take.",
			file: "client/internal/prefetch/prefetch.go",
			old:  "\tat = sooner(at, b.releaseUnwanted(now))\n",
			new:  "",

			caught: by("client/internal/prefetch", "TestStartOnDemandIsReleasedIfItsReaderHasLeft"),
		},
		{
			name: "go-start-after-a-refusal",
			why:  "A cancelled job would run.",
			file: "client/internal/prefetch/start.go",
			old:  "\tfor _, x := range failed {",
			new:  "\tfor _, x := range failed[:0] {",

			caught: by("client/internal/prefetch", "TestMessageWhoseStartIsRefusedIsSkipped"),
		},
		{
			name: "go-start-of-a-suspect-among-other-jobs",
			why:  "Q2: a neighbour's crash would make a dead letter of a good job.",
			file: "client/internal/prefetch/suspect.go",
			old:  "\tcase !busyUntil.IsZero():",
			new:  "\tcase false:",

			caught: by("client/internal/prefetch", "TestSuspectRunsAlone"),
		},
		{
			name: "go-start-window-for-each-broker",
			why:  "Each broker would start as many jobs as the consumer can run.",
			file: "client/internal/prefetch/pace.go",
			old:  "max(l.shareOf(window), 1)",
			new:  "max(window, 1)",

			caught: by("client/internal/prefetch", "TestLanesShareTheStartWindow"),
		},
		{
			name: "go-start-is-not-nacked-in-a-panic",
			why:  "Q2: a job would crash a worker with a deferred Close for ever.",
			file: "client/internal/prefetch/claim.go",
			old:  "if c.Panicked || others {",
			new:  "if false {",

			caught: by("cluster/tests/sim", "TestQueueFollowsItsModel"),
		},
		{
			name: "go-start-is-released-by-a-panic",
			why:  "Q2: a job would crash a worker with a deferred Close for ever.",
			file: "client/consume_close.go",
			old:  `function == "runtime.gopanic"`,
			new:  `function == "none"`,

			caught: by("cluster/tests/queues", "TestPanicThatUnwindsThroughCloseCounts"),
		},
	}
}
