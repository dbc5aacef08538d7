// SPDX-License-Identifier: Apache-2.0

package main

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
