// SPDX-License-Identifier: Apache-2.0

package main

// lockRules are the rules of Cache.WithLock: a holder stops before its key can expire, and never
// writes to the key of another.
func lockRules() []mutation {
	const file = "client/cache_lock.go"
	return []mutation{
		{
			name: "count-a-lock-from-the-acknowledgement",
			why:  "After a slow response, the holder would still work when its key expires.",
			file: file,
			old:  "	w.ack = ack\n",
			new:  "	w.ack, w.sent = ack, time.Now()\n",

			caught: by("cluster/tests/bubble", "TestLockDeadlineCountsFromTheSending"),
		},
		{
			name: "renew-a-lock-without-a-condition",
			why:  "A former holder would overwrite the next holder's key.",
			file: file,
			old:  "l.put(ctx, l.unchanged())",
			new:  "l.put(ctx, condition(func(*recordOptions) {}))",

			caught: by("cluster/tests/bubble", "TestLockWhoseKeyIsDeletedEndsAtTheNextRenewal"),
		},
		{
			name: "release-a-lock-without-a-condition",
			why:  "A former holder would delete the next holder's key.",
			file: file,
			old:  "l.key, l.unchanged(), ",
			new:  "l.key, ",

			caught: by("cluster/tests/bubble", "TestLockWhoseKeyIsDeletedEndsAtTheNextRenewal"),
		},
		{
			name: "renew-a-lock-by-its-version-alone",
			why:  "After a loss of records, the next holder's key may have the same version.",
			file: file,
			old:  "IfVersionOf(l.last.ack.Version(), l.last.ack.Generation)",
			new:  "IfVersion(l.last.ack.Version())",

			caught: by("cluster/tests/bubble", "TestLockAfterAForcedPromotionHasAHigherGeneration"),
		},
		{
			name: "renew-a-lock-in-a-recreated-cache",
			why:  "In a new cache, the next holder's key may have the same version and generation.",
			file: file,
			old:  "only, IfCacheID(*l.log), ",
			new:  "only, ",

			caught: by("cluster/tests/bubble", "TestLockIsLostWithItsCache"),
		},
		{
			name: "take-a-lock-on-an-outdated-response",
			why:  "The function would start while another holder works.",
			file: file,
			old:  "time.Since(l.last.sent) > l.ttl/2",
			new:  "false",

			caught: by("cluster/tests/bubble", "TestLockIsNotTakenOnAnOutdatedResponse"),
		},
	}
}
