// SPDX-License-Identifier: Apache-2.0

package main

// sharedBatchClientRules give each record of a shared batch its own true outcome.
func sharedBatchClientRules() []mutation {
	const order, independent = "client/internal/order", "client/internal/order/independent.go"
	return []mutation{
		{
			name: "take-an-unfenced-loser-for-final",
			why:  "A record would be reported as a conflict, and then be stored by an earlier attempt (R26).",
			file: independent,
			old:  "v.complete && (err == nil || err.Class != code.ClassUnknown)",
			new:  "v.complete",

			caught: by(order, "TestUnfencedLoserHasAnUnknownOutcome"),
		},
		{
			name: "count-losers-among-the-winners-offsets",
			why:  "A winner would get another record's offset, and so a wrong version (R16).",
			file: independent,
			old:  "uint64(i - before)",
			new:  "uint64(i)",

			caught: by(order, "TestIndependentRecordsGetTrueOutcomes"),
		},
		{
			name: "forget-a-reported-duplicate",
			why:  "A stored record would be reported as refused, because its neighbors are (R17).",
			file: independent,
			old:  "return !x.isDuplicate() })",
			new:  "return true })",

			caught: by(order, "TestReportedDuplicateOutlastsItsBatchsFailure"),
		},
		{
			name: "requeue-an-overtaken-shared-batch",
			why:  "Its records could be stored after their callers' later ones (S5).",
			file: "client/internal/order/overtaken.go",
			old:  " || l.items[i].Independent > 0 ||",
			new:  " ||",

			caught: by(order, "TestOvertakenSharedBatchIsOnlyAnInquiry"),
		},
		{
			name: "keep-the-indexes-of-conditions-after-a-removal",
			why:  "A condition would apply to a neighbor, and its own record would be stored unchecked (R16).",
			file: independent,
			old:  "				conditions[len(conditions)-1].Record = uint32(kept)\n",
			new:  "",

			caught: by("client", "TestRefusedRecordLeavesItsSharedBatch"),
		},
		{
			name: "redirect-a-shared-version-to-a-recreated-log",
			why:  "A write that expects a version of the deleted log would reach its successor (R16).",
			file: "client/recreated.go",
			old:  " || f.expectsVersion(i)",
			new:  "",

			caught: by("client", "TestSharedBatchFollowsARecreatedLogWithoutItsVersions"),
		},
		{
			name: "let-one-conflict-hide-its-neighbors",
			why:  "Flush would not report a lost record, because another future of its batch has failed.",
			file: "client/publish_shared.go",
			old:  "	if f.firstUnreported() == nil {\n",
			new:  "	if true {\n",

			caught: by("client", "TestFlushReportsTheConflictThatNoFutureHasReturned"),
		},
	}
}
