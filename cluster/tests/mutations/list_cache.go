// SPDX-License-Identifier: Apache-2.0

package main

// cacheRules are the rules of caches: decisions on a key are made in append order, and a TTL never
// moves.
func cacheRules() []mutation {
	return []mutation{
		{
			name: "count-a-ttl-from-the-relocation",
			why:  "A TTL ends at a fixed time, whatever compaction, restarts or failovers happen.",
			file: "storage/keyindex/apply.go",
			old:  "until(metas.AppendTime(), m.TTL)",
			new:  "until(b.AppendTime(), m.TTL)",

			caught: by("cluster/tests/caches", "TestDeadlinesOverRestarts"),
		},
		{
			name: "relocate-without-rechecking-liveness",
			why:  "A key that was just deleted or overwritten would get its old value back on replay.",
			file: "broker/shard/compact.go",
			old:  "	return known && !n.gone && n.Offset == r.Offset && n.Sequence == sequence\n",
			new:  "	return known || !n.gone\n",

			caught: by("broker/shard", "TestLivenessIsDecidedInAppendOrder"),
		},
		{
			name: "hide-a-caches-relocated-records-from-its-groups",
			why:  "C6: a group would miss live keys.",
			file: "broker/shard/groups.go",
			old:  "if q.cfg.KeepUnsettled || q.cfg.KeepNewest {",
			new:  "if q.cfg.KeepUnsettled {",

			caught: by("cluster/tests/sim", "TestGroupsOfACacheGetEveryLiveKey"),
		},
		{
			name: "hide-a-caches-copies-below-a-removed-tombstone",
			why:  "C6: a group would miss the keys that are older than an expiry.",
			file: "broker/shard/relocated.go",
			old:  "return h.trimmed\n",
			new:  "return h.offset\n",

			caught: by("cluster/tests/sim", "TestGroupsOfACacheGetEveryLiveKey"),
		},
		{
			name: "compact-a-cache-before-its-groups-have-their-index",
			why:  "C6: the groups would settle the live records that the index lacks.",
			file: "broker/shard/compact.go",
			old:  "case c.queue.awaitsPlaces():",
			new:  "case false:",

			caught: by("broker/shard", "TestCachesStartAwaitsTheIndexOfItsGroups"),
		},
		{
			name: "assume-that-an-uncompacted-cache-has-no-copies",
			why:  "C6: a group would miss what an earlier leader has relocated.",
			file: "broker/shard/relocated.go",
			old:  "settled := q.cfg.KeepUnsettled && ",
			new:  "settled := ",

			caught: by("broker/shard", "TestCachesGroupGetsCopiesOfAnUnfinishedCompaction"),
		},
		{
			name: "count-overwritten-records-as-lost",
			why:  "C6: every lagging group of a cache would raise an alert.",
			file: "broker/shard/groups.go",
			old:  "q.groups.Supersede(",
			new:  "q.groups.Lose(",

			caught: by("broker/shard", "TestCacheKeepsLiveRecordsForItsGroup"),
		},
		{
			name: "end-the-claim-of-a-compacted-record",
			why:  "Q4: a key's next record would start while its job runs.",
			file: "broker/group/group.go",
			old:  "case why == byTrim:",
			new:  "case true:",

			caught: by("broker/shard", "TestCompactionEndsNoClaim"),
		},
		{
			name: "end-an-orphan-on-a-reload",
			why:  "Q1: a change of the settings would end a running job's claim.",
			file: "broker/group/claims.go",
			old:  "} else if !c.orphan {",
			new:  "} else {",

			caught: by("broker/shard", "TestCompactionEndsNoClaim"),
		},
		{
			name: "retry-a-compacted-record",
			why:  "An attempt would make a deleted record outstanding, which locks its key forever.",
			file: "broker/group/claims.go",
			old:  "why string) {\n\tif c.orphan {",
			new:  "why string) {\n\tif false {",

			caught: by("broker/shard", "TestCompactionEndsNoClaim"),
		},
		{
			name: "free-an-orphans-key-before-the-commit",
			why:  "Q4: a rollback would redeliver an old value after the new one.",
			file: "broker/group/orphans.go",
			old:  "\tt.g.work.backlog.hold(c.key)\n\tt.g.freeLater(c.key)\n",
			new:  "",

			caught: by("broker/shard", "TestUncommittedCompactionKeepsTheKeyOfAnEndedClaim"),
		},
		{
			name: "keep-an-orphan-after-a-rollback",
			why:  "A released message would never be redelivered.",
			file: "broker/group/claims.go",
			old:  "c.orphan = false //",
			new:  "_ = c.orphan //",

			caught: by("broker/shard", "TestRolledBackCompactionLeavesAnOrdinaryClaim"),
		},
		{
			name: "inherit-no-slot-of-an-orphan",
			why:  "Q25: a new leader would exceed max_running.",
			file: "broker/group/orphans.go",
			old:  "return g.totals.Expired",
			new:  "return 0",

			caught: by("broker/shard", "TestNewLeaderCountsTheJobsOfCompactedRecords"),
		},
		{
			name: "overtake-an-earlier-leaders-orphan",
			why:  "Q4: the job of a key's old value could finish last.",
			file: "broker/group/step.go",
			old:  "\t\tg.inheritOrphans()\n",
			new:  "",

			caught: by("broker/shard", "TestNewLeaderKeepsKeyOrderAfterCompaction"),
		},
		{
			name: "expire-a-key-that-was-put-again",
			why:  "The new value would expire early.",
			file: "broker/shard/sweep.go",
			old:  "; !pending {\n",
			new:  "; !pending || true {\n",

			caught: by("broker/shard", "TestExpiryIsDecidedInAppendOrder"),
		},
		{
			name: "expire-a-fixed-number-of-keys",
			why:  "Expired keys would fill a busy cache.",
			file: "broker/shard/sweep.go",
			old:  "sweepKeys + k.writtenSinceSweep",
			new:  "sweepKeys",

			caught: by("broker/shard", "TestExpiryKeepsUpWithWrites"),
		},
		{
			name: "increment-the-committed-value",
			why:  "One of two concurrent increments would be lost.",
			file: "broker/shard/derive.go",
			old:  "	n, known := d.keys.newest(key)\n",
			new:  "	e, known := d.keys.index.Get(key)\n	n := newestKey{Entry: e}\n",

			caught: by("cluster/tests/caches", "TestCompareAndSet"),
		},
		{
			name: "repeat-a-change-that-the-snapshot-has",
			why:  "S10: a snapshot advances with the log, so its newer entries also arrive live.",
			file: "client/internal/fold/fold.go",
			old:  "ok && c.Offset <= at {\n",
			new:  "ok && c.Offset <= at && false {\n",

			caught: by("client/internal/fold", "TestChangeInTheSnapshotIsNotRepeated"),
		},
	}
}

// keyIndexRules are the rules of the key index and its snapshots.
func keyIndexRules() []mutation {
	return []mutation{
		{
			name: "let-the-higher-sequence-win",
			why:  "The higher offset wins, because a relocated record is older than a later put of its key.",
			file: "storage/keyindex/index.go",
			old:  "	return e.Offset > old.Offset || ",
			new:  "	return e.Sequence > old.Sequence || ",

			caught: by("storage/keyindex", "TestRelocatedRecordKeepsItsVersion"),
		},
		{
			name: "modify-an-entry-that-a-snapshot-holds",
			why:  "A snapshot would hold entries after its position, which the log that loads it may have lost.",
			file: "storage/keyindex/index.go",
			old:  "	if x.shared > 0 { // a snapshot holds this one\n",
			new:  "	if false { // a snapshot holds this one\n",

			caught: by("storage/keyindex", "TestSnapshotIsUnaffectedByLaterChanges"),
		},
		{
			name: "rename-a-snapshot-that-is-not-flushed",
			why:  "A power cut could keep the name but lose the bytes, and the previous snapshot is gone.",
			file: "storage/keyindex/file.go",
			old:  "		err = f.Sync() // before the rename",
			new:  "		// before the rename",

			caught: by("storage/keyindex", "TestPowerCutLeavesTheOldOrTheNewSnapshot"),
		},
		{
			name: "keep-the-file-of-a-failed-save",
			why:  "Each failed attempt would fill the disk further.",
			file: "storage/keyindex/file.go",
			old:  "		_ = removeIfThere(fsys, temp) // the first error",
			new:  "		// the first error",

			caught: by("storage/keyindex", "TestFullDiskKeepsThePreviousSnapshot"),
		},
		{
			name: "drop-a-snapshot-that-the-disk-failed-to-read",
			why:  "A transient fault must not cost a replay of the whole log.",
			file: "storage/keyindex/file.go",
			old:  "	case !useless(err):\n",
			new:  "	case errors.Is(err, vfs.ErrNotExist):\n",

			caught: by("storage/keyindex", "TestReadErrorKeepsTheSnapshot"),
		},
	}
}
