// SPDX-License-Identifier: Apache-2.0

package main

func tierStoreRules() []mutation {
	const tierwrite = "broker/internal/tiering/tierwrite"
	return []mutation{
		{
			name: "sweep-a-later-leaders-objects",
			why:  "After a forced promotion, a deposed leader would delete new objects with reused sequences.",
			file: tierwrite + "/plan.go",
			old:  "case name.Generation > f.generation:",
			new:  "case false:",

			caught: by(tierwrite, "TestSweepRemovesOnlyWhatTheStartHasPassed"),
		},
		{
			name: "sweep-the-object-that-holds-the-start",
			why:  "A trim into a segment would delete the rest of it.",
			file: tierwrite + "/plan.go",
			old:  "case name.To <= f.start:",
			new:  "case name.From < f.start:",

			caught: by(tierwrite, "TestSweepRemovesOnlyWhatTheStartHasPassed"),
		},
		{
			name: "sweep-during-a-backup",
			why:  "A backup of a stream with retention would never find its oldest object.",
			file: tierwrite + "/shard.go",
			old:  "start = min(start, *held)",
			new:  "_ = held",

			caught: by("broker/host", "TestExportPostponesTheSweep"),
		},
		{
			name: "change-a-store-without-reading-its-owner",
			why:  "A restored cluster would delete the original's objects.",
			file: tierwrite + "/writer.go",
			old:  "return tier.CheckOwner(ctx, w.store, owner)",
			new:  "_ = owner\n\treturn ctx.Err()",

			caught: by("broker/host", "TestStoreOfAnotherOwnerIsNotChanged"),
		},
		{
			name: "record-an-upload-to-an-unmounted-store",
			why:  "The files would be deleted while the object is on one broker's root disk.",
			file: tierwrite + "/upload.go",
			old:  "		return w.checkOwner(ctx)\n",
			new:  "		return nil\n",

			caught: by(tierwrite, "TestUploadGetsNoRowIfTheStoreIsUnmountedMeanwhile"),
		},
		{
			name: "purge-uploads-without-contact",
			why:  "A deletion would destroy records that were acknowledged after it.",
			file: tierwrite + "/shard.go",
			old:  "mark := !s.Writer.vouched()",
			new:  "mark := false",

			caught: by("broker/host", "TestDeletionKeepsOnlyUploadsWithoutContact"),
		},
		{
			name: "rename-an-object-without-flushing-its-directories",
			why:  "A power cut would lose an object that has a row.",
			file: "storage/tier/dir.go",
			old:  "for dir := file; dir != d.root; {",
			new:  "for dir := file; dir == file; {",

			caught: by("storage/tier", "TestPowerCutDuringPut"),
		},
		{
			name: "repair-a-tiered-shard-without-a-fetch",
			why:  "A damaged checkpoint would cost the whole archive, although its objects are intact.",
			file: "storage/inspect/repair.go",
			old:  "if p.needsFetch(s) && !withoutStore {",
			new:  "if false {",

			caught: by("broker/host", "TestRepairAfterAFetchLosesOnlyTheOpenSegment"),
		},
		{
			name: "fetch-only-one-segment",
			why:  "A segment's checkpoint has no row for the segment before it.",
			file: "storage/inspect/fetch.go",
			old:  "for f.beforeGaps(next.base) > p.startFor(resume).Sequence {",
			new:  "for len(f.result.Files) == 0 {",

			caught: by("broker/host", "TestRepairAfterAFetchLosesOnlyTheOpenSegment"),
		},
	}
}
