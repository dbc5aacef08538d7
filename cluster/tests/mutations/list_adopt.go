// SPDX-License-Identifier: Apache-2.0

package main

// adoptionRules are the rules that give a queue's added shards its groups.
func adoptionRules() []mutation {
	return []mutation{
		{
			name: "adoption-open-without-the-groups",
			why:  "An added shard would drop the jobs of the groups that it lacks (Q1).",
			file: "broker/shard/publish.go",
			old:  "case c.log.closed():",
			new:  "case false:",

			caught: by("cluster/tests/sim", "TestGrowingQueueKeepsItsGroupsAndJobs"),
		},
		{
			name: "adoption-command-before-the-copy",
			why:  "The copy would undo a command that it has missed.",
			file: "broker/shard/groups.go",
			old:  "cmp.Or(q.check(), q.log.checkOpen())",
			new:  "q.check()",

			caught: by("cluster/tests/sim", "TestGrowingQueueKeepsItsGroupsAndJobs"),
		},
		{
			name: "adoption-report-the-count-during-an-announcement",
			why:  "An announced shard may have copied the groups before the command, and would lack its group (Q1).",
			file: "broker/ingress/adoption.go",
			old:  "case info.NextShards != 0 && clustered: // the announced shards may have adopted",
			new:  "case false: //",

			caught: by("broker/ingress", "TestCommandReportsTheShardsThatExistAfterItsCommit"),
		},
		{
			name: "adoption-repeat-a-seek-in-later-shards",
			why:  "The retry of a seek would drop the jobs of the shards that were added since (Q6).",
			file: "broker/group/command.go",
			old:  "Shards: was.Shards, Again",
			new:  "Shards: x.Shards, Again",

			caught: by("cluster/tests/sim", "TestGrowingQueueKeepsItsGroupsAndJobs"),
		},
		{
			name: "adoption-read-the-count-before-the-commit",
			why:  "A shard that is added in between would neither copy the command's result nor get its repetition (Q1).",
			file: "broker/ingress/groups.go",
			old:  "ShardsAfterCommand(f, a.Done, logOf(cfg.Table.Load(), f.Log),",
			new:  "ShardsAfterCommand(f, a.Done, logOf(early, f.Log),",
			also: []edit{{"broker/ingress/groups.go", "	finish := l.recordGroupCommand(f)", "	early := l.conn.srv.cfg.Table.Load()\n	finish := l.recordGroupCommand(f)"}},

			caught: by("broker/ingress", "TestCommandReportsTheShardsThatExistAfterItsCommit"),
		},
		{
			name: "adoption-open-before-the-commit",
			why:  "The shard would count as open while a failover can still close it.",
			file: "broker/shard/adoption.go",
			old:  "(seq.adoption == 0 || seq.mark < uint64(seq.adoption))",
			new:  "seq.adoption == 0",

			caught: by("broker/shard", "TestAdoptionCommitsOnAMajorityWhateverTheAck"),
		},
		{
			name: "adoption-keep-the-groups-of-an-earlier-attempt",
			why:  "A group that was deleted and created again would keep its old id, and get no consumer (Q1).",
			file: "broker/shard/adoption.go",
			old:  "if unused {",
			new:  "if unused && false {",

			caught: by("broker/shard", "TestInterruptedAdoptionLeavesNoStaleGroup"),
		},
		{
			name: "adoption-replace-the-groups-of-a-repaired-shard",
			why:  "A group that shard 0 lacks would lose its jobs (Q1).",
			file: "broker/shard/adoption.go",
			old:  "unused := q.log.nextOffset == 0",
			new:  "unused := true",

			caught: by("broker/shard", "TestRepairedShardAdoptsAgainAndKeepsItsProgress"),
		},
	}
}
