// SPDX-License-Identifier: Apache-2.0

package main

// cacheRules are the rules of caches: decisions on a key are made in append order, and a TTL never
// moves.
func cacheRules() []mutation {
	return []mutation{
		{
			name: "count-a-ttl-from-the-relocation",
			why:  "A TTL ends at a fixed time, whatever compaction, restarts or failovers happen.",
			file: "storage/keyindex/each.go",
			old:  "until(metas.AppendTime(), m.TTL)",
			new:  "until(b.AppendTime(), m.TTL)",

			caught: by("cluster/tests/caches", "TestDeadlinesOverRestarts"),
		},
		{
			name: "relocate-without-rechecking-liveness",
			why:  "A key that was just deleted or overwritten would get its old value back on replay.",
			file: "broker/shard/compact.go",
			old:  "	return known && !n.gone && n.Offset == r.Offset && n.Sequence == sequence\n",
			new:  "	return known || !n.gone\n",

			caught: by("broker/shard", "TestLivenessIsDecidedInAppendOrder"),
		},
		{
			name: "expire-a-key-that-was-put-again",
			why:  "The new value would expire early.",
			file: "broker/shard/sweep.go",
			old:  "; !pending {\n",
			new:  "; !pending || true {\n",

			caught: by("broker/shard", "TestExpiryIsDecidedInAppendOrder"),
		},
		{
			name: "expire-a-fixed-number-of-keys",
			why:  "Expired keys would fill a busy cache.",
			file: "broker/shard/sweep.go",
			old:  "sweepKeys + k.writtenSinceSweep",
			new:  "sweepKeys",

			caught: by("broker/shard", "TestExpiryKeepsUpWithWrites"),
		},
		{
			name: "increment-the-committed-value",
			why:  "One of two concurrent increments would be lost.",
			file: "broker/shard/derive.go",
			old:  "	n, known := d.keys.newest(key)\n",
			new:  "	e, known := d.keys.index.Get(key)\n	n := newestKey{Entry: e}\n",

			caught: by("cluster/tests/caches", "TestCompareAndSet"),
		},
		{
			name: "repeat-a-change-that-the-snapshot-has",
			why:  "S10: a snapshot advances with the log, so its newer entries also arrive live.",
			file: "client/internal/fold/fold.go",
			old:  "ok && c.Offset <= at {\n",
			new:  "ok && c.Offset <= at && false {\n",

			caught: by("client/internal/fold", "TestChangeInTheSnapshotIsNotRepeated"),
		},
	}
}
