// SPDX-License-Identifier: Apache-2.0

package main

// limitRules are the rules that keep a shard serving at its limits.
func limitRules() []mutation {
	return []mutation{
		{
			name: "park-a-segment-unflushed",
			why:  "The flush of a parked segment does nothing, so acknowledged records would not be on disk.",
			file: "node/internal/filepool/file.go",
			old:  "err := f.inner.Sync(); err",
			new:  "_, err := f.inner.Size(); err",

			caught: by("node/internal/filepool", "TestFlushOfParkedFileSurvivesPowerCut"),
		},
		{
			name: "park-a-segment-that-moved",
			why:  "Its name may lead to another file.",
			file: "node/internal/filepool/pool.go",
			old:  "range affected {",
			new:  "range affected[:0] {",

			caught: by("node/internal/filepool", "TestParkedFileOutlivesItsName"),
		},
		{
			name: "dial-for-each-group-request",
			why:  "Replicas that start together would time out in their handshakes.",
			file: "node/dataplane/dataplane.go",
			old:  "acquire(b.LogState)",
			new:  "acquire(\"\")",

			caught: by("cluster/tests/e2e", "TestConcurrentGroupRequestsShareConnections"),
		},
		{
			name: "stop-delivery-at-the-range-limit",
			why:  "Q1: only delivering the messages in the gaps can merge the settled ranges.",
			file: "broker/group/dispatch.go",
			old:  "return h == HeldPaused ||",
			new:  "return h == HeldRanges || h == HeldPaused ||",

			caught: by("broker/shard", "TestDeliveryResumesAtRangeLimit"),
		},
		{
			name: "stop-retries-at-the-parked-limit",
			why:  "Q1: only retrying parked messages can reduce their number.",
			file: "broker/group/dispatch.go",
			old:  "return h == HeldPaused ||",
			new:  "return h == HeldParked || h == HeldPaused ||",

			caught: by("broker/shard", "TestRetriesContinueAtParkedLimit"),
		},
		{
			name: "expire-producers-by-the-last-append",
			why:  "A full producer table prevents appends, so no producer would ever become idle.",
			file: "broker/shard/publish.go",
			old:  "check(p, c.log.at(now))",
			new:  "check(p, c.log.lastAppend)",

			caught: by("broker/shard", "TestIdleProducersExpireWithoutAppends"),
		},
		{
			name: "keep-closed-producers",
			why:  "Short-lived publishers would lock new ones out.",
			file: "broker/shard/producers.go",
			old:  "t.log.lost != nil || ev.end == 0 {",
			new:  "true {",

			caught: by("broker/shard", "TestClosedProducersDoNotFillTable"),
		},
		{
			name: "ignore-the-group-memory-budget",
			why:  "Each group would load a million messages.",
			file: "broker/group/limits.go",
			old:  "cmp.Or(memory, NewBudget(unlimitedBytes))",
			new:  "NewBudget(unlimitedBytes)",

			caught: by("broker/shard", "TestGroupsShareMemoryBudget"),
		},
	}
}
