// SPDX-License-Identifier: Apache-2.0

package main

// memoryRules are the rules for a shard's state about its clients, which is stored in the log and
// survives restarts.
func memoryRules() []mutation {
	return []mutation{
		{
			name: "confirm-a-settlement-before-it-is-stored",
			why:  "R13: a crash would undo a confirmed commit.",
			file: "broker/shard/responder.go",
			old:  "	if sequence < r.log.mark {\n",
			new:  "	if sequence < r.log.length+1 {\n",

			caught: by("broker/shard", "TestCursorIsDurableBeforeItIsAcknowledged"),
		},
		{
			name: "move-a-cursor-back",
			why:  "R13: a late commit of an earlier position would redeliver processed records.",
			file: "broker/shard/cursors.go",
			old:  "	return offset > v.value.Offset || now-v.value.Updated >= CursorTouch.Microseconds()\n",
			new:  "	return offset != v.value.Offset || now-v.value.Updated >= CursorTouch.Microseconds()\n",
			also: []edit{{
				"broker/shard/cursors.go",
				"		m.Offset = max(m.Offset, is.value.Offset)\n",
				"",
			}},

			caught: by("broker/shard", "TestLateCommits"),
		},
		{
			name: "take-a-commit-of-a-holder-that-was-taken-over",
			why:  "R14: one subscription holds a name.",
			file: "broker/shard/cursors.go",
			old:  "	case v.value.Epoch != m.Epoch:\n",
			new:  "	case v.value.Epoch < m.Epoch:\n",

			caught: by("broker/shard", "TestLateCommits"),
		},
		{
			name: "put-a-cursor-beyond-the-end",
			why:  "R13: the cursor would skip future records.",
			file: "broker/shard/cursors.go",
			old:  "	case m.Offset > t.log.ceiling:\n",
			new:  "	case m.Offset > t.log.ceiling+1000:\n",

			caught: by("broker/shard", "TestLateCommits"),
		},
		{
			name: "forget-a-cursor-that-is-used",
			why:  "R13: its position would be lost.",
			file: "broker/shard/cursors.go",
			old:  "oldest.Updated <= CursorIdle.Microseconds() {",
			new:  "oldest.Updated <= CursorIdle.Microseconds()/2 {",

			caught: by("cluster/tests/bubble", "TestUnusedCursorsExpire"),
		},
		{
			name: "leave-the-producers-out-of-a-checkpoint",
			why:  "S7: after a restart, a retry would be stored twice.",
			file: "broker/shard/checkpoint.go",
			old:  "entries := c.producers.entries()",
			new:  "var entries []batch.Entry",

			caught: by("broker/shard", "TestCheckpointIncludesProducers"),
		},
		{
			name: "leave-the-cursors-out-of-a-checkpoint",
			why:  "R13: a restart would lose the cursors.",
			file: "broker/shard/checkpoint.go",
			old:  "	entries = append(append(entries, c.cursors.entries()...), c.lasts.entries()...)\n",
			new:  "	entries = append(entries, c.lasts.entries()...)\n",

			caught: by("broker/shard", "TestCursorIsNewOrResumed"),
		},
		{
			name: "leave-the-last-wills-out-of-a-checkpoint",
			why:  "R15: the will of a lost client would never be published.",
			file: "broker/shard/checkpoint.go",
			old:  "	entries = append(append(entries, c.cursors.entries()...), c.lasts.entries()...)\n",
			new:  "	entries = append(entries, c.cursors.entries()...)\n",

			caught: by("broker/shard", "TestLastWillsAfterARestart"),
		},
		{
			name: "leave-the-dedup-ids-out-of-a-checkpoint",
			why:  "R17: after a restart, a duplicate would be stored.",
			file: "broker/shard/checkpoint.go",
			old:  "	entries = append(entries, c.dedups.entries()...)\n",
			new:  "",

			caught: by("cluster/tests/streams", "TestDedupWindow"),
		},
		{
			name: "leave-the-generations-out-of-a-checkpoint",
			why:  "R1: a resuming reader could not learn that records it had read were lost.",
			file: "broker/shard/sequencer.go",
			old:  "[]batch.Entry{seq.gens.entry()}",
			new:  "[]batch.Entry{}",

			caught: by("broker/shard", "TestCheckpointIncludesGenerations"),
		},
		{
			name: "let-a-duplicate-restart-its-window",
			why:  "R17: the window counts from the first record.",
			file: "broker/shard/dedup.go",
			old:  "	return stored{base: row.Offset,",
			new:  "	row.AppendTime = at\n	return stored{base: row.Offset,",

			caught: by("cluster/tests/bubble", "TestDedupWindowOverTime"),
		},
		{
			name: "publish-a-last-will-twice",
			why:  "R15: one batch publishes the will and removes it, or a power cut could separate the two.",
			file: "broker/shard/presence.go",
			old:  "	t.unset(b.Sequence(), b.ProducerID(), true)\n	return true\n",
			new:  "	return true\n",

			caught: by("broker/shard", "TestLastWillIsPublishedOnce"),
		},
		{
			name: "start-no-grace-period-after-a-restart",
			why:  "R15: the will of a client that does not reconnect after a restart is published.",
			file: "broker/shard/checkpoint.go",
			old:  "	c.lasts.allSilent()\n",
			new:  "",

			caught: by("cluster/tests/bubble", "TestLastWills"),
		},
		{
			name: "shorten-the-grace-period",
			why:  "R15: a client that reconnects after a restart is not lost.",
			file: "broker/shard/presence.go",
			old:  "			t.silent[id] = now + is.value.grace.Microseconds()\n",
			new:  "			t.silent[id] = now + is.value.grace.Microseconds()/1000\n",

			caught: by("cluster/tests/bubble", "TestLastWills"),
		},
	}
}
