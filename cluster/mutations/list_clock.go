// SPDX-License-Identifier: Apache-2.0

package main

// clockRules keep one wrong clock from expiring data.
func clockRules() []mutation {
	const keeper = "broker/internal/timekeeper/timekeeper.go"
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
			name: "trim-the-catalog-by-one-clock",
			why:  "An instance whose clock is ahead would delete the audit log and signing keys in use.",
			file: "controlplane/internal/tenancy/service.go",
			old:  "confirmed.Before(now) {",
			new:  "false && confirmed.Before(now) {",

			caught: by("controlplane", "TestUnconfirmedClockDeletesNothing"),
		},
	}
}
