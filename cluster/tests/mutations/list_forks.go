// SPDX-License-Identifier: Apache-2.0

package main

func forkRules() []mutation {
	return []mutation{
		{
			name: "restart-without-a-fork",
			why:  "Q20: after a return to a snapshot, new jobs would have the dedup ids of lost ones.",
			file: "broker/shard/shard.go",
			old:  "due: cfg.Generation > 1",
			new:  "due: cfg.Forced",

			caught: by("cluster/tests/bubble", "TestDedupIDsAfterASnapshot"),
		},
		{
			name: "restart-ignores-the-clock",
			why:  "After a return to a snapshot, a lock's fence would repeat.",
			file: "controlplane/rollback.go",
			old:  "max(since.Milliseconds()-1, 0)",
			new:  "min(since.Milliseconds(), 0)",

			caught: by("controlplane", "TestGenerationsRiseAcrossSnapshots"),
		},
		{
			name: "every-restart-adds-generations",
			why:  "Quick restarts would outrun the clock, and fences would fall after a return to a snapshot.",
			file: "controlplane/rollback.go",
			old:  "elapsed < 0 || g.isCopy(tx)",
			new:  "true",

			caught: by("controlplane", "TestRestoreNeverReusesGeneration"),
		},
		{
			name: "declared-rollback-without-a-skip",
			why:  "Versions would repeat although the operator has deleted the mark.",
			file: "controlplane/rollback.go",
			old:  "changed = tx.SkipOffsets()",
			new:  "changed = false",

			caught: by("cluster/tests/bubble", "TestDedupIDsAfterASnapshot"),
		},
		{
			name: "grant-with-unread-skips",
			why:  "The broker would open the shard without its skip.",
			file: "controlplane/rollback.go",
			old:  "case changed:",
			new:  "case changed && false:",

			caught: by("controlplane", "TestGrantIsRefusedIfTheLogsMustSkipFirst"),
		},
		{
			name: "lost-log-starts-at-zero",
			why:  "D6: a log that is created again would repeat the versions and job ids of the lost one.",
			file: "controlplane/internal/store/create.go",
			old:  "if tx.LostLogs {",
			new:  "if false {",

			caught: by("transfer/tests/powercut", "TestLostLogsRepeatNothingWhenCreatedAgain"),
		},
		{
			name: "restored-memory-log-repeats-its-skip",
			why:  "D6: each restart would repeat the offsets after the restore's skip.",
			file: "broker/shard/sequencer.go",
			old:  "if seq.cfg.Memory && seq.nextOffset == 0 {",
			new:  "if false {",

			caught: by("transfer/tests/powercut", "TestLostLogsRepeatNothingWhenCreatedAgain"),
		},
		{
			name: "switch-forgets-lost-logs",
			why:  "D6: a lost log would start at 0 after a later planned switch.",
			file: "controlplane/restore.go",
			old:  "lostEarlier || !p.cfg.Complete",
			new:  "lostEarlier && false || !p.cfg.Complete",

			caught: by("transfer/promote", "TestPlannedSwitchRemembersAnEarlierLoss"),
		},
		{
			name: "snapshot-forgets-lost-logs",
			why:  "A log that is newer than the snapshot would start at 0 again.",
			file: "controlplane/rollback.go",
			old:  "tx.NoteLostLogs()",
			new:  "_ = tx",

			caught: by("controlplane", "TestGrantIsRefusedIfTheLogsMustSkipFirst"),
		},
		{
			name: "cache-generation-lags-the-clock",
			why:  "R22: a cache would keep its Kafka epoch across a power cut.",
			file: "controlplane/rollback.go",
			old:  "s.Generation >= minTimeGeneration",
			new:  "false",

			caught: by("controlplane", "TestGenerationsOfACacheFollowTheClock"),
		},
		{
			name: "move-a-fork",
			why:  "Q20: a message would have another dedup id after a restart.",
			file: "broker/shard/generations.go",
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
			name: "fork-changes-older-ids",
			why:  "Q20: the messages that survive a loss would run twice.",
			file: "client/internal/prefetch/prefetch.go",
			old:  "d.shard.fork != 0 && rec.Generation >= d.shard.fork",
			new:  "d.shard.fork != 0",

			caught: by("cluster/tests/bubble", "TestDedupIDsAfterARestore"),
		},
	}
}
