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
			new:  "	w.ack, w.sent, w.sentWall = ack, time.Now(), l.k.c.wall()\n",

			caught: by("cluster/tests/bubble", "TestLockDeadlineCountsFromTheSending"),
		},
		{
			name: "renew-a-lock-without-a-condition",
			why:  "A former holder would overwrite the next holder's key.",
			file: file,
			old:  "l.k.forRenewals(), l.unchanged())",
			new:  "l.k.forRenewals(), condition(func(*recordOptions) {}))",

			caught: by("cluster/tests/bubble", "TestLockWhoseKeyIsDeletedEndsAtTheNextRenewal"),
		},
		{
			name: "release-a-lock-without-a-condition",
			why:  "A former holder would delete the next holder's key.",
			file: file,
			old:  "		expected = l.unchanged()\n",
			new:  "		expected = condition(func(*recordOptions) {})\n",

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
			old:  "l.age(l.last) > l.ttl/2",
			new:  "false",

			caught: by("cluster/tests/bubble", "TestLockIsNotTakenOnAnOutdatedResponse"),
		},
		{
			name: "release-a-doubtful-lock-whoever-has-it",
			why:  "After an unknown outcome, the key may be the next holder's.",
			file: file,
			old:  "headerOf(&e, attemptHeader) != l.attempt",
			new:  "false",

			caught: by("cluster/tests/bubble", "TestLockWithAnUnknownOutcomeSparesTheNextHolder"),
		},
		{
			name: "time-a-lock-by-the-monotonic-clock-alone",
			why:  "A holder would not notice that its machine was suspended.",
			file: file,
			old:  "max(time.Since(w.sent), l.k.c.wall().Sub(w.sentWall))",
			new:  "time.Since(w.sent)",

			caught: by("cluster/tests/bubble", "TestLockOfASuspendedHolderIsLost"),
		},
		{
			name: "renew-a-lock-behind-other-writes",
			why:  "A client's conflicts would cost it its locks.",
			file: file,
			old:  "l.put(ctx, l.k.forRenewals(), ",
			new:  "l.put(ctx, l.k, ",

			caught: by("cluster/tests/bubble", "TestLockRenewalPassesItsClientsConflicts"),
		},
		{
			name: "ignore-the-reservation-of-a-lock",
			why:  "A distant client would lose every race.",
			file: "client/cache_lock_queue.go",
			old:  "next.precedes(q.ticket)",
			new:  "next.precedes(next.ticket)",

			caught: by("cluster/tests/bubble", "TestLockGoesToADistantClient"),
		},
	}
}
