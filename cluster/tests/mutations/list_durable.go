// SPDX-License-Identifier: Apache-2.0

package main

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
