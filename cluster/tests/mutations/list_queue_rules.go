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

// scheduleRules make a schedule push each tick once, and on time.
func scheduleRules() []mutation {
	const schedules, simulated = "broker/shard/schedules.go", "TestSchedulesPushEachTickOnce"
	return []mutation{
		{
			name: "schedule-forgets-a-tick-that-is-rolled-back", why: "Q11: the tick would be missing.",
			file: schedules, old: "	t.table.cut(at)\n", new: "",
			caught: by("cluster/tests/sim", simulated),
		},
		{
			name: "schedule-replays-no-tick", why: "Q11: the next leader would repeat the tick.",
			file: "broker/shard/checkpoint.go", old: " && !c.schedules.advancedBy(b)", new: "",
			caught: by("cluster/tests/sim", simulated),
		},
		{
			name: "schedule-rounds-the-time-up", why: "Q11: the tick would be early.",
			file: schedules, old: "at != 0 && at <= t.log.at(now);", new: "at != 0 && at <= t.log.at(now)+20_000;",
			also:   []edit{{schedules, "time.UnixMicro(at))", "time.UnixMicro(at+20_000))"}},
			caught: by("cluster/tests/sim", simulated),
		},
		{
			name: "schedule-catches-up-on-every-tick", why: "Q11: an outage would end in a flood of stale messages.",
			file: schedules, old: "ticks.Latest(afterOf(&s.Schedule), time.UnixMicro(at))", new: "ticks.Next(afterOf(&s.Schedule))",
			caught: by("cluster/tests/sim", simulated),
		},
		{
			name: "schedule-ticks-by-a-held-time", why: "Q11: the schedule would run twice after one outage.",
			file: schedules, old: "case t.log.hold.active:", new: "case false:",
			caught: by("broker/shard", "TestTickWaitsForSpaceQuotaAndAConfirmedTime"),
		},
		{
			name: "schedule-shows-a-tick-without-a-majority", why: "Q11: consumers would get the tick again from the next leader.",
			file: schedules, old: "	t.log.durable.strict = t.log.length\n", new: "",
			caught: by("broker/shard", "TestTickNeedsAMajorityWithWeakAcks"),
		},
		{
			name: "schedule-forgets-the-offset-of-its-tick", why: "Q11: a leader with other zone data would repeat the tick.",
			file: schedules, old: "s.AfterOffset = int64(offset)", new: "s.AfterOffset = int64(offset) * 0",
			caught: by("broker/shard", "TestLeadersWithOtherZoneDataRepeatNoTick"),
		},
		{
			name: "schedule-is-replaced-by-a-publisher", why: "A key that may only publish would replace another application's job.",
			file: "broker/shard/schedules_commands.go", old: "case ev.Denial != nil:", new: "case false:",
			caught: by("cluster/tests/tenants", "TestChangingAScheduleNeedsManageAndPublish"),
		},
		{
			name: "schedule-shows-its-value-to-a-publisher", why: "A key that may only publish would read other clients' data.",
			file: "broker/ingress/schedules.go", old: "if !readable {", new: "if false {",
			caught: by("cluster/tests/tenants", "TestPublisherCannotReadAScheduleValue"),
		},
	}
}
