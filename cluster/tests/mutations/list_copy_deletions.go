// SPDX-License-Identifier: Apache-2.0

package main

// copyDeletionRules each break an order or a condition that guards a deletion by a standby, a promotion, a
// backup or a restore.
func copyDeletionRules() []mutation {
	return []mutation{
		{
			name: "copy-delete-after-a-failed-commit",
			why:  "A standby would delete segments that the flushed ledger still names.",
			file: "transfer/standby/commit.go",
			old:  "f.endCommit(result); err != nil {",
			new:  "f.endCommit(nil); err != nil {",

			caught: byPowerCut("TestStandbyClaimsNothingAfterAFailedFlush"),
		},
		{
			name: "copy-commit-after-a-failed-flush",
			why:  "A second flush would vouch for bytes that the kernel has dropped.",
			file: "transfer/standby/commit.go",
			old:  "\tif failure == nil {",
			new:  "\tif true {",

			caught: byPowerCut("TestStandbyClaimsNothingAfterAFailedFlush"),
		},
		{
			name: "copy-delete-the-committed-range",
			why:  "A power cut would leave a ledger whose segments are deleted.",
			file: "transfer/standby/commit.go",
			old:  "{r.Complete, r.written(),",
			new:  "{r.written(),",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-delete-the-committed-unfinished-range",
			why:  "A start would find the copy damaged.",
			file: "transfer/standby/commit.go",
			old:  " r.written(),",
			new:  "",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-delete-the-next-complete-range",
			why:  "The next commit would name deleted segments.",
			file: "transfer/standby/commit.go",
			old:  ", s.complete.files}",
			new:  "}",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-delete-a-waiting-range",
			why:  "A point would become complete without its segments.",
			file: "transfer/standby/commit.go",
			old:  "keep = append(keep, p.files)",
			new:  "_ = p",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-delete-the-written-range",
			why:  "The next commit would name deleted segments.",
			file: "transfer/shardcopy/writer.go",
			old:  "keep = append(keep, w.stable, w.end)",
			new:  "",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-sweep-before-the-commit",
			why:  "A power cut would leave a log whose start is in a deleted object.",
			file: "transfer/standby/commit.go",
			old:  "f.sweep(s, r.Start)",
			new:  "f.sweep(s, s.complete.start)",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-sweep-the-object-at-the-start",
			why:  "A standby would delete the object that has the log's first batch.",
			file: "transfer/standby/objects.go",
			old:  "name.To <= start",
			new:  "name.From <= start",

			caught: by("transfer/standby", "TestCommitKeepsEachRangeThatMayBeNeeded"),
		},
		{
			name: "copy-trim-the-complete-range",
			why:  "A start would delete the only whole copy while a new one is unfinished.",
			file: "transfer/shardcopy/range.go",
			old:  "[]Range{newest, older}",
			new:  "[]Range{newest}",

			caught: byPowerCut("TestStandbyKeepsItsCopyUntilTheNextIsWhole"),
		},
		{
			name: "copy-trim-damaged-files",
			why:  "A start would delete the files of a shard whose record is lost.",
			file: "transfer/standby/shard.go",
			old:  "if !r.Damaged {",
			new:  "if true {",

			caught: byPowerCut("TestDamagedCopyIsNotCutBack"),
		},
		{
			name: "copy-settle-damaged-files",
			why:  "A promotion would delete the files of a shard whose record is lost.",
			file: "transfer/standby/dir.go",
			old:  "\t\tif r.Damaged {\n\t\t\tcontinue",
			new:  "\t\tif false {\n\t\t\tcontinue",

			caught: byPowerCut("TestDamagedCopyIsNotCutBack"),
		},
		{
			name: "copy-take-a-lost-record-for-an-empty-shard",
			why:  "A bad line of the ledger would delete whole shards.",
			file: "transfer/standby/dir.go",
			old:  "\t\t\tr.markDamaged(l.damage)\n",
			new:  "",

			caught: byPowerCut("TestDamagedCopyIsNotCutBack"),
		},
		{
			name: "copy-take-a-lost-ledger-for-a-new-standby",
			why:  "A missing ledger would delete every shard.",
			file: "transfer/standby/dir.go",
			old:  " && !disk.Exists(r.fsys, r.own(catalogName)) {",
			new:  " {",

			caught: byPowerCut("TestDamagedCopyIsNotCutBack"),
		},
		{
			name: "copy-take-a-bad-line-for-a-torn-one",
			why:  "A start would truncate the batches of all later lines.",
			file: "transfer/standby/ledger.go",
			old:  "i > 0 && i == len(lines)-1",
			new:  "i > 0",

			caught: by("transfer/standby", "TestLedgerToleratesOnlyATornLastLine"),
		},
		{
			name: "copy-follow-into-a-node",
			why:  "A standby would cut back the shards of a promoted node.",
			file: "transfer/standby/dir.go",
			old:  "\tif r.promoted() {",
			new:  "\tif false {",

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-follow-into-other-files",
			why:  "A standby would delete the segments that its new ledger lacks.",
			file: "transfer/standby/dir.go",
			old:  "if !slices.Contains(harmless, name) {",
			new:  "if false && !slices.Contains(harmless, name) {",

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-reset-the-ledger-before-the-move",
			why:  "After a power cut, a start would delete a shard that belongs in lost/.",
			file: "transfer/standby/upkeep.go",
			old:  "\t// The files move first: a start deletes those that the ledger does not know.\n",
			new:  "\tdelete(f.ledger.shards, shards[0].ref)\n\t_ = f.rewriteLedger()\n",

			caught: byPowerCut("TestResyncKeepsADamagedShard"),
		},
		{
			name: "copy-purge-the-catalog-first",
			why:  "After a power cut, nothing would delete the rest of a purged log.",
			file: "transfer/standby/upkeep.go",
			old:  "\tfor id := range expired {\n",
			new:  "\tearly := *f.catalog\n\tearly.Deleted = nil\n\t_ = early.write(f.root)\n\tfor id := range expired {\n",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-purge-files-that-the-ledger-names",
			why:  "The ledger would name deleted files.",
			file: "transfer/standby/upkeep.go",
			old:  "\tif err := f.rewriteLedger(); err != nil {\n\t\treturn err\n\t}\n\tfor id := range",
			new:  "\tfor id := range",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-keep-the-consent",
			why:  "One consent would cover every later divergence.",
			file: "transfer/standby/primary.go",
			old:  "disk.RemoveAll(f.root.fsys, f.root.own(acceptName))",
			new:  "error(nil)",

			caught: byPowerCut("TestResyncKeepsAnotherHistory"),
		},
		{
			name: "copy-keep-the-resync-request",
			why:  "One request would cover every later divergence.",
			file: "transfer/standby/upkeep.go",
			old:  ", r.fsys.Remove(r.own(resyncName))",
			new:  "",

			caught: byPowerCut("TestResyncKeepsADamagedShard"),
		},
		{
			name: "copy-settle-before-the-ledger",
			why:  "After a power cut, a start would find the copy damaged.",
			file: "transfer/standby/dir.go",
			old:  "err := d.saveLedger(); err",
			new:  "err := error(nil); err",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-forget-the-damage",
			why:  "A repeated promotion would report a damaged shard as whole.",
			file: "transfer/standby/dir.go",
			old:  "\treturn d.saveLedger()",
			new:  "\treturn nil",

			caught: byPowerCut("TestDamagedCopyIsNotCutBack"),
		},
		{
			name: "copy-delete-an-unfinished-copy",
			why:  "A promotion would delete the last batches of a lost primary.",
			file: "transfer/standby/dir.go",
			old:  "if r.Written == nil || r.Written",
			new:  "if true || r.Written",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-settle-after-the-corrections",
			why:  "A repeated promotion would cut off Kafka's corrections.",
			file: "transfer/standby/dir.go",
			old:  "\tif d.root.promoted() {",
			new:  "\tif false {",

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-set-aside-live-logs",
			why:  "A promotion would move every log to lost/.",
			file: "transfer/standby/dir.go",
			old:  "if listed[ref] != nil {",
			new:  "if listed[ref] == nil {",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-forget-the-first-findings",
			why:  "A repeated promotion would not report the offsets that the first has moved.",
			file: "transfer/promote/promote.go",
			old:  "p.report.Findings = earlier.Findings",
			new:  "",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-remove-the-standby-of-an-unfinished-promotion",
			why:  "The directory would be neither a node's nor a standby's.",
			file: "transfer/promote/promote.go",
			old:  "storage.ErrIncomplete):\n\t\treturn nil, nil",
			new:  "storage.ErrIncomplete):\n\t\treturn nil, removeStandby(fsys, dir)",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-replace-the-catalog-of-a-node",
			why:  "A restore in place would delete a node's catalog.",
			file: "transfer/backup/in_place.go",
			old:  "; !errors.Is(err, storage.ErrIncomplete) {",
			new:  "; false {",

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-drill-into-other-files",
			why:  "A failed drill would delete files that it has not written.",
			file: "transfer/standby/clone.go",
			old:  "storage.CheckEmpty(fsys, to)",
			new:  `storage.CheckEmpty(fsys, to+".other")`,

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-share-the-newest-segment-with-a-drill",
			why:  "A drill's node would append to the standby's file.",
			file: "transfer/standby/clone.go",
			old:  "disk.Copy(source.fsys, filepath.Join(from, tail), filepath.Join(to, tail), r.Complete.Size)",
			new:  "disk.Share(source.fsys, filepath.Join(from, tail), filepath.Join(to, tail))",

			caught: byPowerCut("TestDrillLeavesTheStandbyAlone"),
		},
		{
			name: "copy-back-up-into-other-files",
			why:  "A failed backup would delete files that it has not written.",
			file: "transfer/backup/take.go",
			old:  "storage.CheckEmpty(fsys, dir); err != nil",
			new:  "storage.CheckEmpty(fsys, dir); false",

			caught: byPowerCut("TestFilesOfOthersStay"),
		},
		{
			name: "copy-back-up-twice-at-once",
			why:  "Two backups would delete each other's shards.",
			file: "transfer/backup/take.go",
			old:  "disk.Mkdir(",
			new:  "disk.MkdirAll(",

			caught: byPowerCut("TestBackupYieldsToAConcurrentOne"),
		},
		{
			name: "copy-delete-live-logs-from-a-backup",
			why:  "A backup would lack logs that exist.",
			file: "transfer/backup/take.go",
			old:  "if !live[id] {",
			new:  "if !live[id] || true {",

			caught: by("transfer/backup", "TestLogsDeletedOrReplacedMeanwhileAreLeftOut"),
		},
		{
			name: "copy-append-to-the-base",
			why:  "An incremental backup would change its base's newest segment.",
			file: "transfer/backup/base.go",
			old:  "disk.Copy(c.fsys, filepath.Join(c.baseDir, tail), filepath.Join(c.newDir, tail), at.Size)",
			new:  "disk.Share(c.fsys, filepath.Join(c.baseDir, tail), filepath.Join(c.newDir, tail))",

			caught: byPowerCut("TestIncrementalBackupLeavesItsBaseAlone"),
		},
		{
			name: "copy-resume-a-range-that-a-promotion-has-cut",
			why:  "After an interrupted promotion, a standby would continue a copy with a hole.",
			file: "transfer/standby/follower.go",
			old:  "if f.ledger.Settling {",
			new:  "if false {",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-truncate-the-excess-first",
			why:  "A power cut would lose the last batches of a lost primary.",
			file: "transfer/shardcopy/excess.go",
			old:  "\treturn vfs.WriteFile(fsys, segmentPath(to",
			new:  "\t_ = disk.Truncate(fsys, from, p.start)\n\treturn vfs.WriteFile(fsys, segmentPath(to",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
	}
}
