// SPDX-License-Identifier: Apache-2.0

package main

func byPowerCut(test string) catcher { return by("transfer/tests/powercut", test) }

// copyFlushRules each remove one flush of a standby, a promotion, a backup or a restore.
func copyFlushRules() []mutation {
	return []mutation{
		{
			name: "copy-commit-unflushed-files",
			why:  "The ledger would name batches that a power cut loses.",
			file: "transfer/standby/commit.go",
			old:  "return disk.Flush(r.fsys, name)",
			new:  "_ = name; return nil",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-ledger-line",
			why:  "A standby would lose a state that it has shown, and may have deleted the files of the one before.",
			file: "transfer/disk/disk.go",
			old:  "data, size)\n\t}\n\treturn errors.Join(err, f.Sync(), ",
			new:  "data, size)\n\t}\n\treturn errors.Join(err, ",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-rewrite-the-ledger-unflushed",
			why:  "A power cut would tear the only line of the ledger.",
			file: "transfer/standby/commit.go",
			old:  "vfs.WriteFile(f.root.fsys, f.root.own(ledgerName)",
			new:  "disk.WriteUnflushed(vfs.FS(f.root.fsys), f.root.own(ledgerName)",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-catalog",
			why:  "A power cut would leave shards without their catalog.",
			file: "transfer/standby/catalog.go",
			old:  "vfs.WriteFile(r.fsys",
			new:  "disk.WriteUnflushed(r.fsys",
			also: []edit{{"transfer/standby/catalog.go", "\ttext, err := json.Marshal(c)\n", "\t_ = vfs.OS\n\ttext, err := json.Marshal(c)\n"}},

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-cas",
			why:  "After a rotation and a power cut, a standby would not trust its primary.",
			file: "transfer/standby/trust.go",
			old:  "vfs.WriteFile(",
			new:  "disk.WriteUnflushed(",

			caught: byPowerCut("TestNewStandbyKeepsItsDirectoryAndItsCAs"),
		},
		{
			name: "copy-unflushed-segment",
			why:  "The ledger would name batches that a power cut loses.",
			file: "transfer/shardcopy/writer.go",
			old:  "\tw.changed(name)\n",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-segment-name",
			why:  "The ledger would name a segment that a power cut loses.",
			file: "transfer/shardcopy/writer.go",
			old:  "\tw.changed(w.dir)\n",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-shard-name",
			why:  "The ledger would name a shard whose directory a power cut loses.",
			file: "transfer/shardcopy/writer.go",
			old:  "\t\tw.changed(filepath.Dir(w.dir))\n",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-log-name",
			why:  "The ledger would name a log whose directory a power cut loses.",
			file: "transfer/shardcopy/writer.go",
			old:  "\t\tw.changed(filepath.Dir(filepath.Dir(w.dir)))\n",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-object",
			why:  "An object would have its name without its bytes.",
			file: "transfer/shardcopy/objects.go",
			old:  "w.Sync(), ",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-object-name",
			why:  "A standby would delete a segment whose object a power cut loses.",
			file: "transfer/standby/objects.go",
			old:  "disk.Flush(f.root.fsys, dir)",
			new:  "nil",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-trust-the-object-of-a-killed-run",
			why:  "A standby would delete a segment whose object a power cut loses.",
			file: "transfer/standby/objects.go",
			old:  "f.commits.unflushed[f.root.objects(s.ref)] = true",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-directories",
			why:  "A power cut would lose the directories of objects, of lost/ and of a drill.",
			file: "transfer/standby/dir.go",
			old:  "vfs.MakeDir(r.fsys, r.dir, dir)",
			new:  "r.fsys.MkdirAll(dir)",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-root",
			why:  "A power cut would lose the whole standby.",
			file: "transfer/standby/dir.go",
			old:  "disk.MakeRoot(",
			new:  "disk.MkdirAll(",

			caught: byPowerCut("TestNewStandbyKeepsItsDirectoryAndItsCAs"),
		},
		{
			name: "copy-unflushed-root-entries",
			why:  "A power cut would lose the ledger and the catalog.",
			file: "transfer/standby/dir.go",
			old:  "return r.fsys.SyncDir(r.dir)",
			new:  "return nil",

			caught: byPowerCut("TestNewStandbyKeepsItsDirectoryAndItsCAs"),
		},
		{
			name: "copy-unflushed-parents",
			why:  "A power cut would lose a backup or a standby whose parent directory is new.",
			file: "transfer/disk/disk.go",
			old:  "\t\tparents = append(parents, last)\n",
			new:  "",

			caught: byPowerCut("TestBackupIsWholeOrRefused"),
		},
		{
			name: "copy-trust-the-ledger-line-of-a-killed-run",
			why:  "A start would delete segments that the flushed ledger still names.",
			file: "transfer/standby/dir.go",
			old:  "disk.Flush(r.fsys, r.own(ledgerName)), ",
			new:  "",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-trust-the-ledger-file-of-a-killed-run",
			why:  "A start would delete segments that the flushed ledger still names.",
			file: "transfer/standby/dir.go",
			old:  `, r.fsys.SyncDir(r.own("")))`,
			new:  ")",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-purge-segments-unflushed",
			why:  "A power cut would bring back files that nothing deletes again.",
			file: "transfer/standby/upkeep.go",
			old:  "disk.RemoveDurably(f.root.fsys, segments)",
			new:  "disk.RemoveAll(f.root.fsys, segments)",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-purge-objects-unflushed",
			why:  "A power cut would bring back files that nothing deletes again.",
			file: "transfer/standby/upkeep.go",
			old:  "disk.RemoveDurably(f.root.fsys, objects)",
			new:  "disk.RemoveAll(f.root.fsys, objects)",

			caught: byPowerCut("TestStandbyKeepsWhatItHasShown"),
		},
		{
			name: "copy-unflushed-resync-request",
			why:  "A power cut would leave a request that the standby cannot read.",
			file: "transfer/standby/upkeep.go",
			old:  ", disk.Flush(r.fsys, temp)",
			new:  "",

			caught: byPowerCut("TestResyncKeepsADamagedShard"),
		},
		{
			name: "copy-unflushed-resync-request-name",
			why:  "A power cut would lose the operator's decision.",
			file: "transfer/standby/upkeep.go",
			old:  `, r.fsys.SyncDir(r.own(""))`,
			new:  "",

			caught: byPowerCut("TestResyncKeepsADamagedShard"),
		},
		{
			name: "copy-move-aside-unflushed",
			why:  "A shard would be deleted before its files are durable in lost/.",
			file: "transfer/standby/upkeep.go",
			old:  "disk.Flush(r.fsys, to)",
			new:  "error(nil)",

			caught: byPowerCut("TestResyncKeepsADamagedShard"),
		},
		{
			name: "copy-leave-a-moved-shard-unflushed",
			why:  "A power cut would bring back a deleted log, which the promoted node reports as a fault.",
			file: "transfer/standby/upkeep.go",
			old:  "\t}\n\treturn disk.RemoveDurably(r.fsys, from)",
			new:  "\t}\n\treturn disk.RemoveAll(r.fsys, from)",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-leave-an-emptied-shard",
			why:  "A repeated promotion would leave a deleted log, which the node reports as a fault.",
			file: "transfer/standby/upkeep.go",
			old:  "\t\treturn disk.RemoveDurably(r.fsys, from)",
			new:  "\t\treturn disk.RemoveAll(r.fsys, from)",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-unflushed-truncation",
			why:  "A promoted node would serve batches that its report calls lost.",
			file: "transfer/disk/disk.go",
			old:  "f.Truncate(size), f.Sync()",
			new:  "f.Truncate(size)",

			caught: by("transfer/shardcopy", "TestTrimSurvivesAPowerCut"),
		},
		{
			name: "copy-unflushed-trim",
			why:  "A promoted node would serve segments that its report calls lost.",
			file: "transfer/shardcopy/range.go",
			old:  "return kept, fsys.SyncDir(dir)",
			new:  "return kept, nil",

			caught: by("transfer/shardcopy", "TestTrimSurvivesAPowerCut"),
		},
		{
			name: "copy-unflushed-unfinished-copy",
			why:  "A promotion would delete batches before they are durable in lost/.",
			file: "transfer/standby/dir.go",
			old:  "return disk.Flush(d.root.fsys, to)",
			new:  "return nil",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-settle-with-an-unflushed-ledger",
			why:  "A power cut during a promotion would tear the only line of the ledger.",
			file: "transfer/standby/dir.go",
			old:  "vfs.WriteFile(d.root.fsys",
			new:  "disk.WriteUnflushed(d.root.fsys",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-unflushed-report",
			why:  "A repeated promotion would not report the offsets that the first has moved.",
			file: "transfer/promote/report.go",
			old:  "vfs.WriteFile(",
			new:  "disk.WriteUnflushed(",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-unflushed-kafka-correction",
			why:  "A group's offset would stay beyond its partition's end.",
			file: "transfer/promote/kafka.go",
			old:  "errors.Join(use(log), log.Close())",
			new:  "use(log)",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-trust-the-identity-of-a-killed-run",
			why:  "A power cut would leave neither a node's directory nor a standby's.",
			file: "transfer/promote/promote.go",
			old:  "err := fsys.SyncDir(dir)",
			new:  "err := error(nil)",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-remove-the-standby-unflushed",
			why:  "A power cut would bring back the catalog's secrets and the ledger.",
			file: "transfer/promote/promote.go",
			old:  "disk.RemoveDurably(",
			new:  "disk.RemoveAll(",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
		{
			name: "copy-unflushed-duplicate",
			why:  "A drill would lose each shard's newest segment.",
			file: "transfer/disk/disk.go",
			old:  "w.Sync(), ",
			new:  "",

			caught: byPowerCut("TestDrillLeavesTheStandbyAlone"),
		},
		{
			name: "copy-unflushed-drill-segments",
			why:  "A drill would lose the names of its segments.",
			file: "transfer/standby/clone.go",
			old:  "disk.Flush(source.fsys, to), ",
			new:  "",

			caught: byPowerCut("TestDrillLeavesTheStandbyAlone"),
		},
		{
			name: "copy-unflushed-drill-objects",
			why:  "A drill would lose the names of its objects.",
			file: "transfer/standby/clone.go",
			old:  "return disk.Flush(source.fsys, to)",
			new:  "return nil",

			caught: byPowerCut("TestDrillLeavesTheStandbyAlone"),
		},
		{
			name: "copy-unflushed-drill-ledger",
			why:  "An interrupted drill would be a standby with a torn ledger.",
			file: "transfer/standby/clone.go",
			old:  "vfs.WriteFile(",
			new:  "disk.WriteUnflushed(",

			caught: byPowerCut("TestDrillLeavesTheStandbyAlone"),
		},
		{
			name: "copy-unflushed-backup-file",
			why:  "A backup that has succeeded would lose bytes.",
			file: "transfer/backup/files.go",
			old:  "f.Sync(), ",
			new:  "",

			caught: byPowerCut("TestBackupIsWholeOrRefused"),
		},
		{
			name: "copy-unflushed-backup-names",
			why:  "A backup that has succeeded would lose files.",
			file: "transfer/backup/files.go",
			old:  ", w.fsys.SyncDir(w.dir)",
			new:  "",

			caught: byPowerCut("TestBackupIsWholeOrRefused"),
		},
		{
			name: "copy-unflushed-backup-root",
			why:  "A power cut would lose the whole backup.",
			file: "transfer/backup/take.go",
			old:  "disk.MakeRoot(",
			new:  "disk.MkdirAll(",

			caught: byPowerCut("TestBackupIsWholeOrRefused"),
		},
		{
			name: "copy-unflushed-backup-shard",
			why:  "A backup that has succeeded would lose shards.",
			file: "transfer/backup/take.go",
			old:  "vfs.MakeDir(t.fsys, t.dir, w.dir)",
			new:  "t.fsys.MkdirAll(w.dir)",

			caught: byPowerCut("TestBackupIsWholeOrRefused"),
		},
		{
			name: "copy-unflushed-continued-shard",
			why:  "An incremental backup that has succeeded would lose shards.",
			file: "transfer/backup/base.go",
			old:  "vfs.MakeDir(c.fsys, c.dir, c.newDir)",
			new:  "c.fsys.MkdirAll(c.newDir)",
			also: []edit{{"transfer/backup/base.go", "\tvar files []file\n\tfor _, name", "\t_ = vfs.OS\n\tvar files []file\n\tfor _, name"}},

			caught: byPowerCut("TestIncrementalBackupLeavesItsBaseAlone"),
		},
		{
			name: "copy-unflushed-continued-file",
			why:  "An incremental backup that has succeeded would lose bytes.",
			file: "transfer/backup/base.go",
			old:  "f.Sync(), ",
			new:  "",

			caught: byPowerCut("TestIncrementalBackupLeavesItsBaseAlone"),
		},
		{
			name: "copy-unflushed-continued-names",
			why:  "An incremental backup that has succeeded would lose files.",
			file: "transfer/backup/base.go",
			old:  "disk.Flush(c.fsys, c.newDir)",
			new:  "nil",

			caught: byPowerCut("TestIncrementalBackupLeavesItsBaseAlone"),
		},
		{
			name: "copy-unflushed-excess",
			why:  "A promotion would truncate batches before they are durable in lost/.",
			file: "transfer/shardcopy/excess.go",
			old:  "vfs.WriteFile(",
			new:  "disk.WriteUnflushed(",

			caught: byPowerCut("TestPromotionCanBeRepeated"),
		},
	}
}
