// SPDX-License-Identifier: Apache-2.0

package main

// queueRules are the rules of unmatched messages and temporary groups.
func queueRules() []mutation {
	return []mutation{
		{
			name: "drop-only-for-groups-with-a-filter",
			why:  "Q21: a later group without a filter would get it.",
			file: "broker/group/dropped.go",
			old:  "if s.Filter == nil && !v.dropped.empty() {",
			new:  "if false {",

			caught: by("broker/shard", "TestDroppedMessageReachesNoLaterGroup"),
		},
		{
			name: "drop-relocate-a-dropped-message",
			why:  "Q21: its copy would outlast the record of the drop.",
			file: "broker/shard/relocated.go",
			old:  "if q.groups.IsDropped(offset) {",
			new:  "if false {",

			caught: by("broker/shard", "TestCompactionFreesDroppedMessagesThatAreNotRoutedYet"),
		},
		{
			name: "drop-by-the-announcement-of-a-failed-write",
			why:  "Q22: a replay would drop a message that was acknowledged under another rule.",
			file: "broker/shard/unmatched.go",
			old:  "if len(words) == 0 && q.drops.cutAt != q.log.length {",
			new:  "if len(words) == 0 {",

			caught: by("broker/shard", "TestFailedWriteDropsNothing"),
		},
		{
			name: "temporary-forget-a-brief-consumer",
			why:  "Q23: a worker that polls would lose its group.",
			file: "broker/shard/groups.go",
			old:  "if !ev.Refused {",
			new:  "if false {",

			caught: by("broker/shard", "TestUseRestartsTheCountOfATemporaryGroup"),
		},
		{
			name: "temporary-count-a-stall",
			why:  "Q23: the group would be deleted before its consumers can return.",
			file: "broker/group/temporary.go",
			old:  "late || r.env.timeHeld || r.env.mark < r.env.stalled {",
			new:  "late && false {",

			caught: by("broker/shard", "TestTimeInWhichNoConsumerCouldJoinDoesNotCount"),
		},
		{
			name: "temporary-settle-what-is-skipped",
			why:  "Q7: a temporary group that starts at the latest message would make the waiting ones deletable.",
			file: "broker/group/command.go",
			old:  "if c.env.keepsSkipped(&settings, x.Cursor) {",
			new:  "if false {",

			caught: by("cluster/tests/sim", "TestQueueFollowsItsModel"),
		},
		{
			name: "temporary-settle-by-a-seek",
			why:  "Q7: a temporary group's seek would make the waiting messages deletable.",
			file: "broker/group/command.go",
			old:  "if c.env.keepsSkipped(g.settings, x.Cursor) {",
			new:  "if false {",

			caught: by("broker/shard", "TestTemporaryGroupKeepsWhatItSkips"),
		},
		{
			name: "delay-outlasts-the-age-limit",
			why:  "Q3: an acknowledged job would be deleted before it is due.",
			file: "broker/shard/due_times.go",
			old:  "if m.Delay >= q.cfg.MaxAge {",
			new:  "if false {",

			caught: by("cluster/tests/queues", "TestJobThatIsDueAfterTheAgeLimitIsRefused"),
		},
		{
			name: "temporary-rejoin-a-recreated-group",
			why:  "Q24: the consumer would not learn that it has missed messages.",
			file: "client/group_temporary.go",
			old:  "case s.created != 0 && s.created != ok.Created[i]:",
			new:  "case false:",

			caught: by("cluster/tests/bubble", "TestTemporaryGroupThatRemainsInOneShard"),
		},
	}
}
