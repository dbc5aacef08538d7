// SPDX-License-Identifier: Apache-2.0

package main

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
