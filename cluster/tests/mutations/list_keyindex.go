// SPDX-License-Identifier: Apache-2.0

package main

// keyIndexRules are the rules of the key index and its snapshots.
func keyIndexRules() []mutation {
	return []mutation{
		{
			name: "let-the-higher-sequence-win",
			why:  "The higher offset wins, because a relocated record is older than a later put of its key.",
			file: "storage/keyindex/entry.go",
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
