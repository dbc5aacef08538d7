// SPDX-License-Identifier: Apache-2.0

package main

// idleRules are the rules by which idle groups, route feeds and lanes are left alone, and yet miss nothing.
func idleRules() []mutation {
	return []mutation{
		{
			name: "asleep-through-a-message",
			why:  "Q12: a sleeping group would not deliver a message that it selects.",
			file: "broker/group/router.go",
			old:  "\t\t\tg.wake()\n\t\t\tg.work.loader.loadRouted",
			new:  "\t\t\tg.work.loader.loadRouted",

			caught: by("broker/group", "TestMessageVisitsOnlyTheGroupsThatSelectIt"),
		},
		{
			name: "asleep-through-an-entry",
			why:  "Q1: a sleeping group would not deliver a dead letter that was redriven.",
			file: "broker/group/group.go",
			old:  "\tg.wake()\n\tswitch e := e.(type) {",
			new:  "\tswitch e := e.(type) {",

			caught: by("broker/group", "TestSleepChangesNoDelivery"),
		},
		{
			name: "asleep-through-a-rollback",
			why:  "Q1: a sleeping group would not redeliver a message whose settlement was rolled back.",
			file: "broker/group/step.go",
			old:  "\ts.groups.wakeAll()\n",
			new:  "",

			caught: by("broker/group", "TestSleepChangesNoDelivery"),
		},
		{
			name: "asleep-through-damage",
			why:  "The consumers of a sleeping group would not learn that the log is unreadable.",
			file: "broker/group/groups.go",
			old:  "\ts.groups.wakeAll()\n",
			new:  "",

			caught: by("broker/group", "TestSleepChangesNoDelivery"),
		},
		{
			name: "asleep-with-outstanding-messages",
			why:  "Q12: a group would sleep with messages that are yet to be compared with its filter, or read.",
			file: "broker/group/awake.go",
			old: "case !g.routes.counted || g.routes.queued: // the router does not feed it as messages commit\n" +
				"\t\treturn false\n" +
				"\tcase !g.attended(): // a turn must deactivate it\n" +
				"\t\treturn false\n" +
				"\tcase g.passed.low != endless || len(g.parked) > 0:",
			new: "case !g.routes.counted || !g.attended():",

			caught: by("broker/group", "TestSleepChangesNoDelivery"),
		},
		{
			name: "routes-ignore-a-new-leader",
			why:  "Idle subscribers and consumers would wait for a leader that has been replaced.",
			file: "broker/ingress/followers.go",
			old:  "if routesDiffer(f.routes, m, id) {",
			new:  "if routesDiffer(m, m, id) {",

			caught: by("broker/ingress", "TestCatalogChangeWakesOnlyTheFollowersOfChangedLogs"),
		},
		{
			name: "withheld-routes-are-forgotten",
			why:  "A client would never get the routes that waited for a grant or for the catalog.",
			file: "broker/ingress/follow.go",
			old:  "if !withheld {",
			new:  "if !withheld || true {",

			caught: by("broker/ingress", "TestWithheldRoutesFollowWithTheNextMap"),
		},
		{
			name: "quiet-lane-omits-a-new-position",
			why:  "A filtered subscriber's position and cursor would never advance.",
			file: "broker/stream/progress.go",
			old:  "p.hasReported && f == p.reported {",
			new:  "p.hasReported {",

			caught: by("broker/stream", "TestQuietSubscriptionReportsOnlyChanges"),
		},
		{
			name: "quiet-consumer-holds-messages",
			why:  "A consumer's estimate of the shard's time would lag, and it would start expired messages.",
			file: "broker/internal/delivery/queue/progress.go",
			old:  "held == 0 &&",
			new:  "held >= 0 &&",

			caught: by("broker/internal/delivery/queue", "TestQuietConsumerGetsFrequentProgressOnlyWhileItHoldsMessages"),
		},
		{
			name: "initial-ttl-restarts",
			why:  "The counter of a busy rate limit would never expire.",
			file: "broker/shard/derive.go",
			old:  "\t\tif found {\n\t\t\tr.TTL = 0",
			new:  "\t\tif false {\n\t\t\tr.TTL = 0",

			caught: by("broker/shard", "TestInitialTTLAppliesOnlyToAnAbsentKey"),
		},
	}
}
