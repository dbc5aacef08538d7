// SPDX-License-Identifier: Apache-2.0

package main

// clockRules keep one wrong clock from expiring data.
func clockRules() []mutation {
	const keeper, held = "broker/internal/clock/timekeeper/timekeeper.go", "broker/shard/held_time.go"
	return []mutation{
		{
			name: "follow-every-step-of-the-wall-clock",
			why:  "One step of a leader's clock would expire records on every replica.",
			file: keeper,
			old:  "wall < t-slack || wall > t+slack {",
			new:  "false {",

			caught: by("broker/host", "TestLeaderIgnoresAStepOfItsClock"),
		},
		{
			name: "let-one-clock-outvote-the-others",
			why:  "A broker's time changes only if a majority of the clocks agrees.",
			file: keeper,
			old:  "	return n >= 2 && n > voters/2\n",
			new:  "	return n >= 1\n",

			caught: by("broker/host", "TestNewLeaderIgnoresItsWrongClock"),
		},
		{
			name: "lead-before-hearing-another-clock",
			why:  "A broker that starts with a wrong clock would stamp its opening batch with it.",
			file: keeper,
			old:  "	if now.Interval-k.waitingAt < Patience {\n",
			new:  "	if false {\n",

			caught: by("broker/host", "TestBrokerLeadsOnlyOnceItHasHeardOtherClocks"),
		},
		{
			name: "forget-a-single-nodes-time-at-a-restart",
			why:  "A restart would follow the step that the running node did not.",
			file: keeper,
			old:  "	k.offset = max(t, was) - now.Steady\n",
			new:  "	k.offset = now.offset()\n",

			caught: by("broker/host", "TestSingleNodeIgnoresAStepOfItsClock"),
		},
		{
			name: "end-a-segment-at-a-held-time", why: "F12: its records would reach their age limit when the time jumps.",
			file: held, old: "return seq.hold.active && !seq.cfg.Memory &&", new: "return false &&",
			caught: by("broker/host", "TestRecordsStampedByAHeldTimeKeepTheirAgeLimit"),
		},
		{
			name: "leave-a-segment-with-a-held-time", why: "F12: its records would reach their age limit when the time jumps.",
			file: held, old: "		c.log.stampSegment(now, eff)\n", new: "		c.log.open(now, eff)\n",
			caught: by("broker/host", "TestRecordsStampedByAHeldTimeKeepTheirAgeLimit"),
		},
		{
			name: "forget-a-hold-at-a-restart", why: "F12: nothing would correct what was stamped before the crash.",
			file: "broker/internal/shards/leader/time.go", old: "From(s.Ref); noted {", new: "From(s.Ref); noted && false {",
			caught: by("broker/host", "TestRecordsStampedByAHeldTimeKeepTheirAgeLimit"),
		},
		{
			name: "end-a-backoff-with-the-hold", why: "Q3: the message would be delivered early.",
			file: "broker/group/held_time.go", old: "			a.Due += jump\n", new: "",
			caught: by("broker/shard", "TestBackoffOutlastsTheEndOfAHold"),
		},
		{
			name: "end-a-claim-with-the-hold", why: "Q2: an attempt would fail before its ack wait has passed.",
			file: "broker/group/held_time.go", old: "			g.work.claims.postpone(jump)\n", new: "",
			caught: by("broker/shard", "TestClaimOutlastsTheEndOfAHold"),
		},
		{
			name: "deliver-by-a-held-time", why: "Q3: the message's TTL may have ended.",
			file: "broker/group/dispatch.go", old: "it.expires != 0 && g.env.timeHeld {", new: "false {",
			caught: by("broker/shard", "TestMessageWithATTLWaitsForTheEndOfAHold"),
		},
		{
			name: "trim-the-catalog-by-one-clock",
			why:  "An instance whose clock is ahead would delete the audit log and signing keys in use.",
			file: "controlplane/internal/tenancy/service.go",
			old:  "confirmed.Before(now) {",
			new:  "false && confirmed.Before(now) {",

			caught: by("controlplane", "TestUnconfirmedClockDeletesNothing"),
		},
	}
}
