// SPDX-License-Identifier: Apache-2.0

package main

// skipRules cover the skips of offsets, and the imports and restores that write them.
func skipRules() []mutation {
	const restores = "transfer/tests/powercut"
	simulated := by("cluster/tests/sim", "TestImportSurvivesRestarts")
	writers := by("broker/shard", "TestImportingLogRefusesOtherWritersUntilTheImportEnds")
	tombstones := by("broker/shard", "TestImportingCacheAppendsNoTombstones")
	return []mutation{
		{
			name: "skip-takes-no-offsets-in-a-search", why: "A reader that starts inside a skip would be told of a loss.",
			file: "storage/find.go", old: "b.TakesOffsets() &&", new: "b.HasOffsets() &&",
			caught: by("storage/storagetest", "TestDiskOnMemfs"),
		},
		{
			name: "archived-skip-is-not-found", why: "A reader that starts inside an archived skip would fail, or be told of a loss.",
			file: "broker/internal/tiering/tierread/archive.go", old: "b.TakesOffsets() &&", new: "b.HasOffsets() &&",
			caught: by("broker/internal/tiering/tierread", "TestReadsAndSearchesAgreeWithTheBatches"),
		},
		{
			name: "history-takes-a-skip-for-a-loss", why: "R2: a subscriber would get a gap for offsets that never had a record.",
			file: "broker/stream/history.go", old: "if b.TakesOffsets() {", new: "if b.HasOffsets() {",
			caught: simulated,
		},
		{
			name: "group-stalls-at-a-skip", why: "A group's cursor would never pass a skip.",
			file: "broker/group/loader.go", old: "g.settleSkips(read)", new: "_ = read",
			caught: by("broker/shard", "TestGroupSettlesTheSkipsThatItReads"),
		},
		{
			name: "skip-counts-as-backlog", why: "A restored queue would report a billion waiting messages.",
			file: "broker/group/skips.go", old: "l.deleted.add(r.From, r.To)", new: "",
			caught: by("broker/shard", "TestSkipIsNoBacklog"),
		},
		{
			name: "skip-counts-as-lost", why: "A trim would report skipped offsets as lost messages.",
			file: "broker/group/skips.go", old: "l.reserved.add(r.From, r.To)", new: "",
			caught: by("broker/shard", "TestTrimmedSkipIsNoLoss"),
		},
		{
			name: "checkpoint-forgets-skips", why: "After a restart, a restored queue would report a billion waiting messages.",
			file: "broker/shard/sequencer.go", old: "entries = append(entries, seq.skips.entries()...)", new: "",
			caught: by("broker/shard", "TestShardListsItsLongestSkipsInCheckpoints"),
		},
		{
			name: "checkpoint-forgets-unlisted-skips", why: "After a restart, a count that includes skipped offsets would be marked as exact.",
			file: "broker/shard/skips.go", old: "s.unlistedBelow = e.UnlistedBelow", new: "",
			caught: by("broker/shard", "TestCountWithUnlistedSkipsIsNotExact"),
		},
		{
			name: "replaced-skip-is-forgotten", why: "A count that includes a skip which has left the list would be marked as exact.",
			file: "broker/shard/skips.go", old: "s.unlistedBelow = max(s.unlistedBelow, victim.To)", new: "",
			caught: by("broker/shard", "TestCountWithUnlistedSkipsIsNotExact"),
		},
		{
			name: "import-ignores-the-end", why: "A retry or a second importer would store records twice, at other offsets.",
			file: "broker/shard/import.go", old: "case p.Import.End != c.log.nextOffset:", new: "case false:",
			caught: simulated,
		},
		{
			name: "import-continues-after-a-repair", why: "The importer would pass records that it has never copied.",
			file: "broker/shard/import.go", old: "case c.log.repairs.To != 0:", new: "case false:",
			caught: by("broker/shard", "TestImportNeedsAnImportingLogWithoutARepair"),
		},
		{
			name: "import-without-manage", why: "Any publisher could choose offsets.",
			file: "broker/ingress/import.go", old: "l.allow(rl, found, token.Manage)", new: "l.allow(rl, found, token.Publish)",
			caught: by("broker/ingress", "TestImportNeedsTheManageGrant"),
		},
		{
			name: "importing-log-takes-publishes", why: "A producer would take the offsets of the source's records.",
			file: "broker/shard/publish.go", old: "if err := c.cfg.checkWriter(); err != nil {", new: "if err := c.cfg.checkWriter(); err != nil && false {",
			caught: simulated,
		},
		{
			name: "importing-log-takes-transactions", why: "A transaction would take the offsets of the source's records.",
			file: "broker/shard/slots.go", old: "case t.cfg.Importing:", new: "case false:",
			caught: writers,
		},
		{
			name: "importing-log-takes-wills", why: "A last will would take the offset of a source's record.",
			file: "broker/shard/presence.go", old: "if err := t.cfg.checkWriter(); err != nil {", new: "if err := t.cfg.checkWriter(); err != nil && false {",
			caught: writers,
		},
		{
			name: "importing-cache-expires-keys", why: "A tombstone would take the offset of a source's record.",
			file: "broker/shard/sweep.go", old: "case k.cfg.Importing:", new: "case false:",
			caught: tombstones,
		},
		{
			name: "importing-cache-applies-retention", why: "The same, by a topic's retention.",
			file: "broker/shard/expiry.go", old: "case c.cfg.Importing:", new: "case false:",
			caught: tombstones,
		},
		{
			name: "importing-cache-is-trimmed", why: "The same, by a trim.",
			file: "broker/shard/trim_cache.go", old: "case c.cfg.Importing:", new: "case false:",
			caught: tombstones,
		},
		{
			name: "restored-will-precedes-the-skip", why: "A record would get the offset of a lost one.",
			file: "broker/shard/sequencer.go", old: "if !seq.mustSkip() {", new: "if !seq.mustSkip() || seq.length >= 2 {",
			caught: by("broker/shard", "TestLastWillOfARestoredShardFollowsTheSkip"),
		},
		{
			name: "repair-ignores-the-skip-note", why: "S3: the offsets after a damaged skip would be used again.",
			file: "storage/inspect/plan.go", old: "if g.ToOffset < s.skipped {", new: "if false {",
			caught: by("storage/inspect", "TestRepairReusesNoOffsetAfterADamagedSkip"),
		},
		{
			name: "skip-note-is-never-raised", why: "The same, after a second skip.",
			file: "storage/skip_note.go", old: "|| offset < l.skipNote {", new: "|| l.skipNote > 0 {",
			caught: by("storage/inspect", "TestRepairReusesNoOffsetAfterADamagedSkip"),
		},
		{
			name: "restore-skips-in-an-import",
			why:  "The importer would pass records that it has never copied.",
			file: "controlplane/offsets/offsets.go",
			old:  "!l.Importing() && !l.System()",
			new:  "!l.System()",

			caught: by("transfer/backup", "TestSkipOffsets"),
		},
		{
			name: "restore-without-a-skip",
			why:  "Versions and job ids would repeat after a restore.",
			file: "transfer/backup/skip.go",
			old:  "return skip.Apply(b.logs, time.Now()), nil",
			new:  "skip.Apply(b.logs, time.Now())\n\treturn b.logs, nil",

			caught: by("transfer/tests/powercut", "TestNoVersionRepeatsAcrossRestoresAndPromotions"),
		},
		{
			name: "promotion-without-a-skip",
			why:  "The same, after a promotion.",
			file: "transfer/promote/promote.go",
			old:  "p.Switch != nil && p.SkipOffsets == 0",
			new:  "p.SkipOffsets == 0",

			caught: by("transfer/tests/powercut", "TestNoVersionRepeatsAcrossRestoresAndPromotions"),
		},
		{
			name: "skip-without-a-floor",
			why:  "A newer backup would continue below an older one that was restored before it.",
			file: "controlplane/offsets/offsets.go",
			old:  "max(Floor(now), pastEnd)",
			new:  "pastEnd",

			caught: by("controlplane/offsets", "TestNoRestoreReturnsToAUsedOffset"),
		},
		{
			name: "skip-without-a-limit",
			why:  "Offsets would pass what JavaScript's numbers can hold.",
			file: "controlplane/offsets/offsets.go",
			old:  "pastEnd), Limit)",
			new:  "pastEnd), 1<<62)",

			caught: by("controlplane/offsets", "TestRestoresNeverExhaustTheOffsets"),
		},
		{
			name: "restored-import-never-skips",
			why:  "Versions would repeat if the lost node had finished the import.",
			file: "controlplane/internal/store/logs.go",
			old:  "tx.RaiseSkip(&l)",
			new:  "_ = l",

			caught: by("transfer/tests/powercut", "TestRestoredImportSkipsWhenItEnds"),
		},
		{
			name: "open-shard-ignores-a-new-skip",
			why:  "The same.",
			file: "broker/shard/config.go",
			old:  "max(cfg.SkipTo, next.SkipTo)",
			new:  "max(cfg.SkipTo, 0)",

			caught: by("transfer/tests/powercut", "TestRestoredImportSkipsWhenItEnds"),
		},
		{
			name: "recovery-without-a-skip",
			why:  "T8: new records would get the offsets of those that a recovery has replaced.",
			file: "controlplane/internal/coordinator/tier_recovery.go",
			old:  "tx.SkipOffsetsAfter(r.log.ID, end)",
			new:  "_ = end",

			caught: by(restores, "TestRecoverySkipsTheOffsetsOfReplacedRecords"),
		},
		{
			name: "recovered-stream-without-a-skip",
			why:  "T8: new records would get the offsets of those that were never uploaded.",
			file: "controlplane/internal/coordinator/tier_recovery.go",
			old:  "max(r.log.SkipTo, offsets.Floor(time.Now()))",
			new:  "min(r.log.SkipTo, offsets.Floor(time.Now()))",

			caught: by("cluster/tests/bubble", "TestRecoverIntoANewCluster"),
		},
		{
			name: "recovery-forgets-the-lost-logs",
			why:  "D6: a log that is created again after a recovery would repeat its offsets.",
			file: "controlplane/internal/coordinator/tier_recovery.go",
			old:  "tx.NoteLostLogs()",
			new:  "_ = tx",

			caught: by("cluster/tests/bubble", "TestRecoverIntoANewCluster"),
		},
		{
			name: "lost-version-is-reached",
			why:  "D6: a read of at least a lost version would return an older value.",
			file: "broker/cache/get.go",
			old:  " && !v.LostVersion(atLeast)",
			new:  "",

			caught: by(restores, "TestReadOfALostVersionIsRefused"),
		},
		{
			name: "uploaded-skip-goes-without-its-original",
			why:  "T4: a prune would remove the only copy of the records before the skip.",
			file: "broker/internal/tiering/tierwrite/recordless.go",
			old:  "originals[row] = true",
			new:  "_ = row",

			caught: by(restores, "TestUploadedSkipStaysIfItMayBeTheOnlyCopy"),
		},
		{
			name: "subscription-passes-a-lost-offset",
			why:  "A reader of lost records would get no gap.",
			file: "broker/stream/start.go",
			old:  "refused = c.CheckRestored(offset, generation)",
			new:  "refused = nil",

			caught: by(restores, "TestReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "watch-passes-a-lost-version",
			why:  "A watch would keep the values that a restore has lost.",
			file: "broker/cache/admit.go",
			old:  "c.CheckRestored(x.offset, x.gen) != nil || ",
			new:  "",

			caught: by(restores, "TestReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "durable-reader-passes-a-lost-offset",
			why:  "A reader whose token has no generation would get no gap.",
			file: "broker/stream/durable.go",
			old:  "st.Generation == 0 && c.CursorReached(s.durable.name, st.At)",
			new:  "st.Generation == 0",

			caught: by(restores, "TestDurableReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "cursor-moves-into-a-skip",
			why:  "Neither the committer nor the cursor's next holder would learn of the loss.",
			file: "broker/shard/cursors.go",
			old:  "case m.Offset > v.value.Offset:",
			new:  "case false:",

			caught: by(restores, "TestDurableReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "lost-job-is-settled",
			why:  "D6: a job that never ran would pass for finished.",
			file: "broker/ingress/offsets.go",
			old:  "s.Holes().Outside(offset, offset+1) == 0",
			new:  "s == nil",

			caught: by(restores, "TestLostJobIsNotFound"),
		},
		{
			name: "listing-is-taken-for-a-lookup",
			why:  "A listing of one job would fail at a skip.",
			file: "client/browse.go",
			old:  "ask.Limit++",
			new:  "_ = ask",

			caught: by(restores, "TestListingOfOneJobPassesASkip"),
		},
		{
			name: "start-of-a-skip-is-a-loss",
			why:  "A reader that had caught up at the backup would be refused forever.",
			file: "broker/shard/skips.go",
			old:  "r.From < offset &&",
			new:  "r.From <= offset &&",

			caught: by(restores, "TestDurableReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "passed-loss-is-reported-again",
			why:  "A durable reader with a fixed start would get a false gap at every restart.",
			file: "broker/shard/cursors.go",
			old:  "return ok && v.value.Offset >= offset",
			new:  "return ok && v.value.Offset == offset",

			caught: by(restores, "TestDurableReaderInsideARestoresSkipIsTold"),
		},
		{
			name: "imported-skip-is-a-loss",
			why:  "A reader inside an import's skip would get a false gap.",
			file: "broker/shard/skips.go",
			old:  "minClockSkip <= r.To && ",
			new:  "",

			caught: by(restores, "TestImportedSkipIsNoLossAfterARestore"),
		},
		{
			name: "deleted-skip-is-a-gap",
			why:  "R2: a reader that had caught up would get a false gap.",
			file: "broker/stream/stream.go",
			old:  "!p.shard.View().Misses(from, to)",
			new:  "false",

			caught: by(restores, "TestDeletedSkipIsNoGap"),
		},
		{
			name: "watch-stays-before-a-deleted-skip",
			why:  "A watch that had caught up would fail once the skip is deleted.",
			file: "broker/cache/admit.go",
			old:  "max(x.offset, start)",
			new:  "max(x.offset, start&0)",

			caught: by(restores, "TestWatchPassesADeletedSkip"),
		},
		{
			name: "standby-follows-an-old-primary",
			why:  "The standby would run a format version that this release only reads.",
			file: "transfer/standby/primary.go",
			old:  "version < control.FormatMinimum",
			new:  "version < control.FormatBase",

			caught: by("transfer/promote", "TestOldPrimaryIsRefusedBeforeAnyWrite"),
		},
	}
}
