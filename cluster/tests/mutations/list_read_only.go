// SPDX-License-Identifier: Apache-2.0

package main

func readOnlyRules() []mutation {
	return []mutation{
		{
			name: "refuse-a-stored-write-while-read-only",
			why:  "Its publisher would write it again at the new site.",
			file: "broker/shard/publish.go",
			old:  "	case c.log.lost != nil:\n		return c.log.lost\n",
			new:  "	case c.log.refusal() != nil:\n		return c.log.refusal()\n",

			caught: by("broker/shard", "TestReadOnlyShardCommitsWhatItAcceptedAndAcknowledgesItsRetry"),
		},
		{
			name: "drain-read-only-with-pending-batches",
			why:  "A write would be acknowledged after the standby has caught up.",
			file: "broker/shard/read_only.go",
			old:  " && c.log.mark == c.log.length",
			new:  "",

			caught: by("broker/shard", "TestReadOnlyShardCommitsWhatItAcceptedAndAcknowledgesItsRetry"),
		},
		{
			name: "deliver-while-acks-cannot-be-stored",
			why:  "A job would run again and again, and no attempt would count.",
			file: "broker/shard/shard.go",
			old:  "		c.queue.awaitSpace(now, ev.Err, eff)\n",
			new:  "",

			caught: by("broker/shard", "TestGroupsDeliverNothingWhileTheDiskRefusesTheirEntries"),
		},
		{
			name: "tick-while-read-only",
			why:  "Both sites would push the tick.",
			file: "broker/shard/schedules.go",
			old:  "t.log.refusal() != nil",
			new:  "t.log.lost != nil",

			caught: by("broker/shard", "TestReadOnlyShardPostponesTicks"),
		},
		{
			name: "deliver-while-read-only",
			why:  "Both sites would run the job.",
			file: "broker/group/group.go",
			old:  " || g.env.readOnly",
			new:  "",

			caught: by("broker/shard", "TestReadOnlyShardNeitherDeliversNorCountsAttempts"),
		},
		{
			name: "complete-read-only-before-it-is-saved",
			why:  "A broker that restarts without the control plane would accept writes.",
			file: "controlplane/internal/coordinator/read_only.go",
			old:  "r.Saved < order.Version",
			new:  "false",

			caught: by("controlplane/internal/coordinator", "TestReadOnlyIsCompleteOnlyOnceEveryBrokerHasSavedAndDrained"),
		},
	}
}
