// SPDX-License-Identifier: Apache-2.0

package main

func forkRules() []mutation {
	return []mutation{
		{
			name: "fork-ignores-the-catalog",
			why:  "Q20: after a restore, new jobs would have the dedup ids of lost ones.",
			file: "broker/internal/leader/factory.go",
			old:  "Forked: l.Forked,",
			new:  "Forked: false,",

			caught: by("cluster/bubble", "TestDedupIDsAfterARestore"),
		},
		{
			name: "restore-without-forks",
			why:  "Q20: the same, also after a standby's promotion.",
			file: "controlplane/restore.go",
			old:  "l.Forked = true",
			new:  "l.Forked = false",

			caught: by("cluster/bubble", "TestDedupIDsAfterARestore"),
		},
		{
			name: "copy-without-forks",
			why:  "Q20: a node that returns to a copy of its directory would repeat dedup ids.",
			file: "controlplane/rollback.go",
			old:  "changed = tx.ForkLogs()",
			new:  "changed = false",

			caught: by("cluster/bubble", "TestDedupIDsAfterAReturnToACopyOfTheDirectory"),
		},
		{
			name: "fork-at-every-start",
			why:  "Q20: old and new workers would disagree on the ids of a log without losses.",
			file: "controlplane/rollback.go",
			old:  "tx.Meta.Mark != fileMark(g.path); isCopy",
			new:  "true; isCopy",

			caught: by("cluster/bubble", "TestDedupIDsOfALogWithoutLossesStayShort"),
		},
		{
			name: "grant-with-unread-forks",
			why:  "Q20: the broker would open the shard without its fork.",
			file: "controlplane/rollback.go",
			old:  "case changed:",
			new:  "case changed && false:",

			caught: by("controlplane", "TestGrantIsRefusedIfItHasToRecordForks"),
		},
		{
			name: "stronger-settings-hide-a-loss",
			why:  "Q20: a shard that reopens with stronger settings would overlook an earlier crash.",
			file: "controlplane/internal/store/logs.go",
			old:  "have.Forked || hasWeakDurability(&have) && !hasWeakDurability(&l)",
			new:  "have.Forked",

			caught: by("cluster/bubble", "TestDedupIDsAfterAPowerCutWithoutFlushes"),
		},
		{
			name: "force-without-a-fork",
			why:  "Q20: a forced promotion would repeat dedup ids.",
			file: "broker/shard/shard.go",
			old:  "cfg.Forked || cfg.Forced",
			new:  "cfg.Forked",

			caught: by("cluster/bubble", "TestDedupIDsAfterAForcedPromotion"),
		},
		{
			name: "weak-failover-without-a-fork",
			why:  "Q20: a crash with weak durability would repeat dedup ids.",
			file: "broker/shard/fork.go",
			old:  "return seq.cfg.hasWeakDurability()",
			new:  "return false",

			caught: by("broker/shard", "TestForkBeginsWhereRecordsMayBeLost"),
		},
		{
			name: "repair-without-a-fork",
			why:  "Q20: a repair could delete a fork, and dedup ids would repeat.",
			file: "broker/shard/fork.go",
			old:  "case seq.needsCheckpoint:",
			new:  "case false:",

			caught: by("cluster/bubble", "TestDedupIDsAfterARepairOfTheEnd"),
		},
		{
			name: "recover-without-a-fork",
			why:  "Q20: a recovery from the store would repeat dedup ids.",
			file: "broker/shard/seed.go",
			old:  "c.log.fork.due = true",
			new:  "c.log.fork.due = false",

			caught: by("cluster/bubble", "TestDedupIDsAfterARecoveryFromTheStore"),
		},
		{
			name: "move-a-fork",
			why:  "Q20: a message would have another dedup id after a restart.",
			file: "broker/shard/fork.go",
			old:  "seq.fork.stored == 0 && seq.fork.due",
			new:  "seq.fork.due",

			caught: by("broker/shard", "TestForkNeverMoves"),
		},
		{
			name: "opening-without-its-fork",
			why:  "Q20: the same.",
			file: "broker/shard/sequencer.go",
			old:  "[]batch.Entry{o}, seq.forkEntries(),",
			new:  "[]batch.Entry{o},",

			caught: by("broker/shard", "TestForkNeverMoves"),
		},
		{
			name: "checkpoint-without-the-fork",
			why:  "Q20: the same, after a new segment.",
			file: "broker/shard/sequencer.go",
			old:  "entries = append(entries, seq.forkEntries()...)",
			new:  "_ = entries",

			caught: by("broker/shard", "TestForkNeverMoves"),
		},
		{
			name: "fork-for-old-clients",
			why:  "A released client would refuse the response to its Consume.",
			file: "broker/queue/queue.go",
			old:  "m.fork != 0 && l.cfg.Forks",
			new:  "m.fork != 0",

			caught: by("broker/queue", "TestForksAreSentOnlyToConsumersThatAcceptThem"),
		},
		{
			name: "fork-changes-older-ids",
			why:  "Q20: the messages that survive a loss would run twice.",
			file: "client/internal/prefetch/prefetch.go",
			old:  "d.shard.fork != 0 && rec.Generation >= d.shard.fork",
			new:  "d.shard.fork != 0",

			caught: by("cluster/bubble", "TestDedupIDsAfterARestore"),
		},
	}
}
