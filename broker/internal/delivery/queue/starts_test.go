// SPDX-License-Identifier: Apache-2.0

package queue_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/group"
	"margay.dev/broker/shard"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// worker opens a lane whose start window is its concurrency.
func (r *onDisk) worker(concurrency uint32) *realLane {
	r.t.Helper()
	return r.consumeWith(wire.Consume{MaxInFlight: 256, Concurrency: concurrency}, native())
}

func (r *onDisk) limitAttempts(limit uint32) {
	r.t.Helper()
	for n := range uint32(realShards) {
		settings := batch.DefaultGroupSettings()
		settings.MaxAttempts = limit
		r.command(n, group.Command{Op: group.Update, Group: r.id, Settings: &settings})
	}
}

func (r *onDisk) pushJobs(n uint32, count int) {
	r.t.Helper()
	if err := r.push(n, nil, slices.Repeat([]batch.Record{{Value: []byte("job")}}, count)...); err != nil {
		r.t.Fatal(err)
	}
}

// only waits for a backoff, and returns the one message that the lane then holds.
func (x *realLane) only() message {
	x.t.Helper()
	time.Sleep(time.Second)
	held := x.poll()
	if len(held) != 1 {
		x.t.Fatalf("the lane holds %+v, want one message", held)
	}
	return held[0]
}

func TestPresumedStartLeavesTwoAttempts(t *testing.T) {
	for _, tc := range []struct {
		limit    uint32
		presumed []uint32 // the attempts that arrive as started, of the first four
	}{
		{limit: 1},
		{limit: 2},
		{limit: 3, presumed: []uint32{1}},
		{limit: 4, presumed: []uint32{1, 2}},
	} {
		t.Run(fmt.Sprintf("limit=%d", tc.limit), func(t *testing.T) {
			onHost(t, func(t *testing.T, r *onDisk) {
				r.limitAttempts(tc.limit)
				r.pushJobs(0, 1)
				x := r.worker(8)
				var presumed []uint32
				for range tc.limit {
					m := x.only()
					if m.start != onDemand {
						presumed = append(presumed, m.attempt)
					}
					x.settle(wire.SettleNack, m)
				}
				if !slices.Equal(presumed, tc.presumed) {
					t.Errorf("attempts %v were presumed, want %v", presumed, tc.presumed)
				}
			})
		})
	}
}

// The job's own failure replaces the stored error of the crash before it.
func TestPresumedStartsCostAtMostOneAttempt(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		r.limitAttempts(10)
		r.pushJobs(0, 1)
		const rounds = 3
		for range rounds {
			crashing := r.worker(8)
			crashing.only()
			crashing.end()

			failing := r.worker(8)
			failing.settle(wire.SettleNack, failing.only())
			failing.lane.Leave()
			failing.end()
		}
		if lost := r.info(0).Totals.Attempts - rounds; lost != 1 {
			t.Errorf("%d attempts were lost without a start, want 1", lost)
		}
	})
}

func TestShardsShareTheStartWindow(t *testing.T) {
	const window, perShard = 8, 50
	onHost(t, func(t *testing.T, r *onDisk) {
		for n := range uint32(realShards) {
			r.pushJobs(n, perShard)
		}
		held := r.worker(window).poll()
		presumed := slices.DeleteFunc(slices.Clone(held), func(m message) bool { return m.start != started })
		if len(held) != realShards*perShard || len(presumed) != window {
			t.Errorf("%d of %d messages arrived as started, want %d", len(presumed), len(held), window)
		}
	})
}

// A shard cannot tell whether a handler has taken a job whose start is presumed.
func TestRefusedCancelDoesNotClaimThatTheJobRuns(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		r.pushJobs(1, 1)
		r.worker(1).only()
		_, err := r.shard(1).Do(t.Context(), func(to any) shard.Event {
			return &shard.GroupCommand{ID: [16]byte{9}, Op: group.Cancel, Name: "workers", Offsets: []uint64{0}, To: to}
		})
		if err == nil || !strings.Contains(err.Error(), "may start it") {
			t.Errorf("got %v, want a refusal that allows for a job that waits", err)
		}
	})
}

func TestStoppingBrokerDeliversNothing(t *testing.T) {
	onHost(t, func(t *testing.T, r *onDisk) {
		stopping := make(chan struct{})
		f, cfg := wire.Consume{MaxInFlight: 1, Concurrency: 1}, native()
		cfg.Stopping = stopping
		r.pushJobs(0, 1)
		busy := r.consumeWith(f, cfg)
		busy.only()
		idle := r.consumeWith(f, cfg)

		close(stopping)
		for _, x := range []*realLane{busy, idle} {
			if got := idle.poll(); len(got) > 0 {
				t.Errorf("the stopping broker delivered %+v", got)
			}
			x.cancel(code.New(code.ShuttingDown, "the node is shutting down"))
			x.end()
		}
		if n := r.info(0).Totals.Attempts; n != 0 {
			t.Errorf("%d attempts failed", n)
		}
	})
}
