// SPDX-License-Identifier: Apache-2.0

package main

// typedHandleRules are the rules of CacheOf.Update, which applies a change at most once and loses no other,
// and of the typed workers.
func typedHandleRules() []mutation {
	const file = "client/typed_cache.go"
	return []mutation{
		{
			name: "update-without-a-condition",
			why:  "An update would overwrite a concurrent one.",
			file: file,
			old:  "IfVersionOf(u.Version, u.Generation), ",
			new:  "",

			caught: by("cluster/tests/caches", "TestConcurrentUpdatesAllApply"),
		},
		{
			name: "repeat-an-update-with-an-unknown-outcome",
			why:  "The change would be applied twice.",
			file: file,
			old:  "e != nil && e.Code == code.Conflict && e.Class != Unknown",
			new:  "e != nil",

			caught: by("cluster/tests/caches", "TestUpdateReturnsAnUnknownOutcome"),
		},
		{
			name: "update-a-recreated-cache",
			why:  "A change that depends on the deleted cache would be stored in the new one.",
			file: file,
			old:  "IfCacheID(u.log), ",
			new:  "",

			caught: by("cluster/tests/caches", "TestUpdateDoesNotCrossIntoARecreatedCache"),
		},
		{
			name: "ack-a-tombstone-in-any-log",
			why:  "A job without a value would vanish, and leave no dead letter.",
			file: "client/consume_work.go",
			old:  " && m.g.onCache {",
			new:  " {",

			caught: by("cluster/tests/caches", "TestTypedWorkerRejectsBadJobs"),
		},
	}
}
