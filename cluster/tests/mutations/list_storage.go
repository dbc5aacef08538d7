// SPDX-License-Identifier: Apache-2.0

package main

// storageRules are the rules for flushing and recovering files.
func storageRules() []mutation {
	return []mutation{
		{
			name: "skip-the-flush-of-the-data",
			why:  "S2: an acknowledged record is on the disk.",
			file: "storage/flush.go",
			old:  "	if err := h.file.Sync(); err != nil {\n",
			new:  "	if err := error(nil); err != nil {\n",

			caught: by("storage/storagetest", "TestPowerCut"),
		},
		{
			name: "skip-the-flush-of-the-directory",
			why:  "S2: power loss removes a whole file whose name was not flushed.",
			file: "storage/flush.go",
			old:  "	if !linked {\n",
			new:  "	if !linked && false {\n",

			caught: by("storage/storagetest", "TestNamesAreFlushed"),
		},
		{
			name: "skip-the-flush-of-the-directories-above",
			why:  "S2: a power cut can lose a shard's directory just like a file.",
			file: "storage/append.go",
			old:  "	return vfs.MakeDir(l.o.FS, root, l.o.Dir)\n",
			new:  "	_ = vfs.MakeDir\n	return l.o.FS.MkdirAll(l.o.Dir)\n",

			caught: by("storage/storagetest", "TestNamesAreFlushed"),
		},
		{
			name: "trust-a-failed-flush",
			why:  "S2: after a failed flush, a later successful one proves nothing.",
			file: "storage/flush.go",
			old:  "return flushed, l.poisonWith(fmt.Errorf(\"flush %s: %w\", segment.Name(s.Base), err))",
			new:  "return flushed, fmt.Errorf(\"flush %s: %w\", segment.Name(s.Base), err)",

			caught: by("storage/storagetest", "TestFailedFlush"),
		},
		{
			name: "skip-the-rewrite-after-a-failed-flush",
			why:  "S2: the kernel marks the pages clean, so they can be read but a power cut loses them.",
			file: "storage/open_apply.go",
			old:  "		if pos, err = writeAt(r.file, b, pos); err != nil {\n",
			new:  "		if pos, err = pos+int64(len(b)), nil; err != nil {\n",

			caught: by("storage", "TestOpenRewritesPagesAfterAFailedFlush"),
		},
		{
			name: "keep-the-bytes-of-a-failed-write",
			why:  "R5: a refused record must not appear later.",
			file: "storage/append.go",
			old:  "	if err := s.h.file.Truncate(s.Size); err != nil {\n",
			new:  "	if err := error(nil); err != nil {\n",

			caught: by("storage", "TestFailedWriteLeavesNothing"),
		},
		{
			name: "roll-without-flushing-the-old-segment",
			why:  "S2: recovery assumes that every segment before the newest is complete.",
			file: "storage/append.go",
			old:  "	if old != nil {\n		if _, err := l.Flush(); err != nil {\n			return err\n		}\n",
			new:  "	if old != nil {\n		l.mu.Lock()\n		l.flushed = l.cursor.Sequence\n		l.mu.Unlock()\n",

			caught: by("storage/storagetest", "TestPowerCut"),
		},
		{
			name: "write-after-an-unflushed-checkpoint",
			why:  "S2: recovery removes a segment without a complete checkpoint, with all its batches.",
			file: "storage/append.go",
			old:  "	if err == nil && complete {\n",
			new:  "	if err == nil && complete && false {\n",

			caught: by("storage/storagetest", "TestPowerCut"),
		},
		{
			name: "take-a-torn-tail-for-valid",
			why:  "S2: a torn write does not hold the bytes that were written.",
			file: "storage/segment/scan.go",
			old:  "	b, fault = batch.CheckStored(raw)\n",
			new:  "	b = batch.Batch(raw)\n",

			caught: by("storage/storagetest", "TestTornTail"),
		},
		{
			name: "truncate-flushed-damage-as-a-torn-tail",
			why:  "R6: damage is reported, never repaired silently.",
			file: "storage/internal/recovery/recovery.go",
			old:  "	case flushed > s.Damage.Sequence:\n",
			new:  "	case flushed > s.Damage.Sequence && false:\n",

			caught: by("storage/storagetest", "TestFlushedDamageIsNotATornTail"),
		},
		{
			name: "ignore-the-truncation-point-after-a-failed-flush",
			why:  "S7: a batch that failed with an unknown outcome and was retried would be stored twice.",
			file: "storage/open.go",
			old:  "	to := r.l.o.CutTo\n",
			new:  "	var to *uint64\n",

			caught: by("storage", "TestFailedFlushPoisons"),
		},
		{
			name: "truncate-without-a-note",
			why:  "R6: a power cut during a truncation would look like damage to flushed data.",
			file: "storage/truncate.go",
			old:  "	if scan.Summary.Size < s.Size && length < l.State().Flushed {\n",
			new:  "	if scan.Summary.Size < s.Size && length < l.State().Flushed && false {\n",

			caught: by("storage/storagetest", "TestPowerCut"),
		},
		{
			name: "remove-segments-without-flushing-the-directory",
			why:  "R6: a power cut between two removals leaves a hole.",
			file: "storage/truncate.go",
			old:  "	if err := fsys.SyncDir(dir); err != nil {\n		return fmt.Errorf(\"remove segment %s: flush directory: %w\", name, err)\n	}\n",
			new:  "",

			caught: by("storage/storagetest", "TestPowerCut"),
		},
		{
			name: "drop-the-segment-before-an-unflushed-one",
			why:  "S2: until its checkpoint is flushed, recovery may remove the newest segment and resume in the previous one.",
			file: "storage/truncate.go",
			old:  "	if n := l.newest(); n != nil && l.flushed <= n.Base {\n",
			new:  "	if n := l.newest(); n != nil && l.flushed <= n.Base && false {\n",

			caught: by("storage/storagetest", "TestDiskOnMemfs"),
		},
		{
			name: "let-a-second-process-into-the-directory",
			why:  "S1: two writers would corrupt the files.",
			file: "storage/vfs/os_unix.go",
			old:  "syscall.LOCK_EX|syscall.LOCK_NB",
			new:  "syscall.LOCK_SH|syscall.LOCK_NB",

			caught: by("storage", "TestDirHasOneHolder"),
		},
	}
}

// fileReplacementRules are the rules by which keys, a member's state and saved catalogs are written.
func fileReplacementRules() []mutation {
	const file = "internal/durable/durable.go"
	powerCut := by("internal/durable", "TestPowerCutLeavesTheOldFileOrTheNew")
	return []mutation{
		{
			name: "rename-a-file-that-is-not-flushed", why: "A power cut could keep the name but lose the bytes.",
			file: file, old: "err = d.flush(temp)", new: "err = nil",
			caught: powerCut,
		},
		{
			name: "leave-a-renamed-file-unflushed-in-its-directory", why: "A power cut could bring the old file back.",
			file: file, old: "return d.flushDir(filepath.Dir(path))", new: "return nil",
			caught: powerCut,
		},
	}
}
