// SPDX-License-Identifier: Apache-2.0

package main

// filterRules are the rules of groups that have a filter.
func filterRules() []mutation {
	return []mutation{
		{
			name: "filter-keep-following-through-a-reset",
			why:  "Q12: after a rollback, the messages of that time would count as settled.",
			file: "broker/group/group.go",
			old:  "\t\tg.unfollow()\n\t\twas := g.state",
			new:  "\t\twas := g.state",

			caught: by("broker/shard", "TestUndoneCommandLosesNoMessageOfAFilteredGroup"),
		},
		{
			name: "filter-keep-following-through-a-deletion",
			why:  "Q12: after a rollback, the messages of that time would count as settled.",
			file: "broker/group/registry.go",
			old:  "\tg.unfollow()\n",
			new:  "",

			caught: by("broker/shard", "TestUndoneCommandLosesNoMessageOfAFilteredGroup"),
		},
		{
			name: "filter-route-by-an-uncommitted-filter",
			why:  "Q12: a rollback would leave messages passed that the old filter selects.",
			file: "broker/group/router.go",
			old:  "if g.env.mark < g.stableAt {",
			new:  "if false {",

			caught: by("broker/shard", "TestFilteredGroupsGetExactlyTheirMessages"),
		},
		{
			name: "filter-deliver-an-unrouted-relocated-message",
			why:  "Q12: a group would get the messages of another.",
			file: "broker/group/loader.go",
			old:  "start := min(g.env.log.start, g.routedEnd())",
			new:  "start := g.env.log.start",

			caught: by("broker/shard", "TestRelocatedMessageIsNotDeliveredBeforeItIsRouted"),
		},
		{
			name: "filter-give-every-message-to-every-group",
			why:  "Q12: a group would hold the messages of another.",
			file: "broker/group/router.go",
			old:  "\t\tkeyfilter.Match(r.index, key, hit)\n",
			new:  "\t\tkeyfilter.Match(r.index, []byte(\"a\"), hit)\n",

			caught: by("cluster/tests/sim", "TestFilteredGroupsSurviveTheirLeaders"),
		},
		{
			name: "filter-route-only-the-last-run-of-a-batch",
			why:  "Q12: a group would never get a message that precedes one of another group in its batch.",
			file: "broker/group/router.go",
			old:  "\t\tg.passed.remove(run.from, run.to)\n",
			new:  "",

			caught: by("cluster/tests/sim", "TestFilteredGroupsSurviveTheirLeaders"),
		},
		{
			name: "filter-delete-an-unmatched-message",
			why:  "Q13: a later group would not get it.",
			file: "broker/group/unmatched.go",
			old:  "r.unmatched.unknown.has(offset) || r.unmatched.has(offset)",
			new:  "r.unmatched.unknown.has(offset)",

			caught: by("broker/shard", "TestUnmatchedMessageSurvivesCompactionForALaterGroup"),
		},
		{
			name: "filter-delete-before-keys-are-compared",
			why:  "Q13: a new leader would delete the messages that no group selects.",
			file: "broker/group/unmatched.go",
			old:  "r.unmatched.unknown.has(offset) || r.unmatched.has(offset)",
			new:  "r.unmatched.has(offset)",

			caught: by("broker/shard", "TestNewLeaderKeepsMessagesThatItHasYetToCompare"),
		},
		{
			name: "filter-change-takes-claimed-messages",
			why:  "Q14: a released message would leave its group.",
			file: "broker/group/filter.go",
			old:  "from = max(from, o+1)",
			new:  "from = max(from, min(from, o))",

			caught: by("broker/shard", "TestChangedFilterAppliesFromThePosition"),
		},
		{
			name: "filter-change-ignores-the-scan",
			why:  "Q14: the scan's progress would decide which messages the group gets.",
			file: "broker/group/filter.go",
			old:  "if g.seeksFirst() {",
			new:  "if false {",

			caught: by("broker/shard", "TestScanDoesNotMoveAFiltersPosition"),
		},
		{
			name: "checkpoint-counts-deleted-offsets-as-settled",
			why:  "Q14: after a restart, a new filter would not apply to relocated messages.",
			file: "broker/group/state.go",
			old:  "span{g.position, endless}, batch.SettledLost)",
			new:  "span{g.position, endless}, batch.SettledState)",

			caught: by("broker/shard", "TestCompactionDoesNotMoveAFiltersPosition"),
		},
		{
			name: "undone-filter-revives-deleted-offsets",
			why:  "The group would wait forever for messages that do not exist.",
			file: "broker/group/group.go",
			old:  "if !g.filtered() && g.undo.on() {",
			new:  "if false {",

			caught: by("broker/shard", "TestUndoneFirstFilterLeavesDeletedMessagesPassed"),
		},
		{
			name: "routing-ignores-a-waiting-loader",
			why:  "Q12: delayed messages would block the ready ones after them.",
			file: "broker/group/routed.go",
			old:  "case g.loaderWaits():",
			new:  "case false:",

			caught: by("broker/shard", "TestDelayedMessagesDoNotBlockAFilteredGroup"),
		},
		{
			name: "filter-change-keeps-limited-consumers",
			why:  "Q15: a device would get the messages of others.",
			file: "broker/group/operations.go",
			old:  "\t\tg.work.dispatcher.dismissUnpermitted()\n",
			new:  "",

			caught: by("broker/shard", "TestKeyLimitedConsumerGetsOnlyItsKeys"),
		},
	}
}
