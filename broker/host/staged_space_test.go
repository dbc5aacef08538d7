// SPDX-License-Identifier: Apache-2.0

package host_test

import (
	"testing"
	"time"

	"margay.dev/broker/host"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/broker/shard"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

func (x *trio) changeSlot(state batch.SlotState) {
	x.t.Helper()
	to := host.Func(func(shard.Answer) {})
	err := x.shard(x.a).Post(&shard.ChangeSlot{Producer: 7, Name: "id", Number: 1, State: state, To: to}, to)
	x.want(err == nil, "change the slot: %v", err)
	x.run(time.Second)
}

// stage sends the n-th batch of the transaction, and reports whether it was stored.
func (x *trio) stage(n uint64) bool {
	x.t.Helper()
	x.sent++
	request := hosttest.StagedRequest(x.t, x.answers, x.sent, 7)
	builder := batch.NewBuilder(batch.Limits{})
	_ = builder.Add(batch.Record{Value: make([]byte, 32<<10)}) // within every limit
	request.Publish.Batch, _ = builder.Build(7, n, batch.None)
	request.Publish.Previous = n - 1
	x.want(x.shard(x.a).Submit(request) == nil, "the batch was not submitted")
	for _, m := range x.all() {
		x.settle()
		m.Host().Report() // measures the disk
	}
	x.run(500 * time.Millisecond)
	return x.acked(x.sent)
}

func TestFollowersKeepSpaceForARelease(t *testing.T) {
	for _, outcome := range []batch.SlotState{batch.SlotCommitted, batch.SlotAborted} {
		x := newTrio(t, nil)
		for _, m := range []*member{x.b, x.c} {
			m.disk.SetCapacity(m.disk.Used() + 1<<20)
		}
		x.changeSlot(batch.SlotOpen)
		staged := uint64(0)
		for x.stage(staged + 1) {
			staged++
		}
		x.wantError(x.sent, code.StorageFull)
		x.want(staged > 5, "only %d batches were staged", staged)

		x.changeSlot(outcome)
		x.run(5 * time.Second)
		if outcome == batch.SlotCommitted {
			released := x.shard(x.a).View().Ceiling
			x.want(released == staged, "%d of %d batches are released", released, staged)
		}
		// Neither outcome leaves a promise behind.
		x.b.disk.SetCapacity(x.b.disk.Used() + 260<<10)
		x.want(!x.b.Host().Report().DiskFull, "the follower still keeps space after outcome %d", outcome)
	}
}
