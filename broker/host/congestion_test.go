// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"slices"
	"testing"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

func TestCongestedLinkCostsOneReadPerFollower(t *testing.T) {
	const shards, size = 12, 600 << 10
	x := newTrio(t, func(l *control.Log) { l.Shards = shards })
	for i := uint32(1); i < shards; i++ {
		a := x.catalog.Assignments[0]
		a.Shard = i
		x.catalog.Assignments = append(x.catalog.Assignments, a)
	}
	x.catalog.Version++
	x.run(10 * host.TickInterval)

	var read int64
	x.a.faults.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.ReadAt}, Hook: func(c faultfs.Call) { read += c.Size }})
	x.a.narrow = true
	for i, s := range x.a.Host().Shards() {
		x.want(s.Submit(hosttest.Request(t, x.answers, uint64(i), make([]byte, size))) == nil, "shard %d refused the publish", i)
	}
	x.run(10 * host.TickInterval)
	x.want(read == 0, "the leader read %d bytes while its links were full", read)

	// From here on, the clock is stopped and a leader's loop runs only if it is woken.
	x.a.slow = true
	for len(x.full) > 0 {
		x.full[0].drain()
		x.full = x.full[1:]
		for _, r := range x.a.Replicas() {
			if r.Busy() {
				x.a.TurnReplica(t.Context(), r)
			}
		}
		x.settle()
	}
	x.a.slow = false
	x.settle()
	for _, m := range []*member{x.b, x.c} {
		lacks := slices.ContainsFunc(m.Host().Copies(), func(c host.Copy) bool { return c.Log.State().NextOffset != 1 })
		x.want(!lacks && len(x.answers.Acks) == shards, "%s lacks a record, with %d acknowledged", m.node.ID, len(x.answers.Acks))
	}
	x.want(read <= 2*shards*size*11/10, "the leader read %d bytes to ship %d to each of two followers", read, shards*size)
}
