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

			caught: by("cluster/tests/queues", "TestCrashingJobUsesOnlyItsOwnAttempts"),
		},
		{
			name: "go-start-before-the-acks-of-other-lanes",
			why:  "Q2: a crash would take the last attempt of a job that had finished.",
			file: "client/internal/prefetch/start.go",
			old:  "	if !d.onDemand || len(b.lanes) == 1",
			new:  "	if true || len(b.lanes) == 1",

			caught: by("cluster/bubble", "TestCrashSparesTheFinishedJobOfAnotherBroker"),
		},
		{
			name: "go-start-expires-on-a-thin-link",
			why:  "A job would be released and downloaded again while the response waits behind other messages.",
			file: "client/internal/prefetch/transit.go",
			old:  "	l.repeatStarts(now)\n",
			new:  "",

			caught: by("cluster/bubble", "TestThinLinkStartsLastAttempts"),
		},
		{
			name: "go-start-waits-for-a-silent-broker",
			why:  "One broker would stop the jobs of all shards.",
			file: "client/internal/prefetch/start.go",
			old:  "return max(b.periodLength(), minLateStart)",
			new:  "return max(b.periodLength(), time.Hour)",

			caught: by("cluster/bubble", "TestSilentBrokerDoesNotHoldUpTheJobsOfOthers"),
		},
		{
			name: "go-start-is-released-by-a-panic",
			why:  "Q2: a job would crash a worker with a deferred Close for ever.",
			file: "client/consume_panic.go",
			old:  `function == "runtime.gopanic"`,
			new:  `function == "none"`,

			caught: by("cluster/tests/queues", "TestPanicThatUnwindsThroughCloseCounts"),
		},
	}
}
