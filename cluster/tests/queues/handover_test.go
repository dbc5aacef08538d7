// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// handOver moves the lead of a shard to its next replica.
func (w *world) handOver(shard uint32) {
	w.t.Helper()
	ctx, api := w.t.Context(), w.n.API()
	state := func() control.ShardDocument {
		shards, err := api.Shards(ctx, control.DefaultTenant, control.DefaultNamespace, "q")
		w.must(err)
		return shards[shard]
	}
	s := state()
	next := s.Replicas[(slices.Index(s.Replicas, s.Leader)+1)%len(s.Replicas)]
	_, err := api.MoveShard(ctx, control.DefaultTenant, control.DefaultNamespace, "q", shard, control.MoveRequest{Leader: next})
	w.must(err)
	w.eventually("the new leader", func() bool { return state().Generation > s.Generation })
}

// Some messages are in progress and others prefetched. Each has only one attempt.
func TestLeaderHandoverUsesNoAttempt(t *testing.T) {
	if sessiontest.Transport() == "tls" {
		t.Skip("brokers cannot reach each other over TLS on the simulated network")
	}
	t.Setenv("MARGAY_TEST_BROKERS", "3")
	cfg := client.GroupConfig{MaxAttempts: 1, AckWait: 4 * time.Second}
	run(t, &control.QueueSpec{Shards: new(2)}, cfg, func(t *testing.T, w *world) {
		const jobs = 12
		var runs atomic.Int32
		finish := make(chan struct{})
		w.push(numbers(1, jobs)...)
		w.consume("a", client.Concurrency(4)).handle(4, func(ctx context.Context, _ *client.Message) error {
			runs.Add(1)
			select {
			case <-finish:
			case <-ctx.Done():
			}
			return context.Cause(ctx)
		})
		for _, shard := range []uint32{0, 1, 0} {
			w.handOver(shard)
			time.Sleep(cfg.AckWait + soon)
		}
		close(finish)
		w.eventually("the jobs to end", func() bool { i := w.info(); return i.Totals.Acked+i.Dead == jobs })
		w.wantNoFailedAttempts()
		if runs.Load() != jobs {
			t.Errorf("%d jobs took %d runs", jobs, runs.Load())
		}
	})
}
