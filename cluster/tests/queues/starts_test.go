// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
)

func TestPrefetchedJobCanBeCancelledOrRescheduled(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ids := w.push(numbers(1, 5)...)
		_, s := w.startJobs(3 * time.Second)
		time.Sleep(soon)
		if i := w.info(); i.InFlight != 5 {
			t.Fatalf("want all jobs prefetched: %+v", i)
		}
		if _, err := w.g.Cancel(t.Context(), ids[0]); err == nil {
			t.Error("the running job was cancelled")
		}
		_, err := w.g.Cancel(t.Context(), ids[1], ids[4])
		w.must(err)
		due := time.Now().Add(time.Minute)
		_, err = w.g.Reschedule(t.Context(), due, ids[2])
		w.must(err)
		time.Sleep(2 * time.Minute)
		if all, late := s.after(time.Time{}), s.after(due.Add(-soon)); all != 3 || late != 1 {
			t.Errorf("%d jobs started, %d of them at the new time; want 3 and 1", all, late)
		}
		w.wantNoFailedAttempts()
	})
}

// Quick jobs are started ahead, and the slow ones after a pause are not.
func TestStartWindowFollowsThePace(t *testing.T) {
	skipOverTLS(t)
	const quick, delay = 2000, 40 * time.Millisecond
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.pushN(quick)
		w.b.Network.SetWeather(bubble.Weather{Delay: delay})
		k := w.consume("worker")
		began := time.Now()
		k.handle(1, func(ctx context.Context, m *client.Message) error {
			if string(m.Value) == "slow" {
				<-ctx.Done()
			}
			return nil
		})
		w.eventually("the quick jobs", func() bool { return w.info().Totals.Acked == quick })
		if roundTrips := time.Since(began) / (2 * delay); roundTrips > quick/client.DefaultMaxInFlight+20 {
			t.Errorf("%d quick jobs took %d round trips", quick, roundTrips)
		}

		time.Sleep(time.Minute)
		ids := w.push("slow", "slow", "slow")
		time.Sleep(soon)
		_, err := w.g.Cancel(t.Context(), ids[1])
		w.must(err)
		w.b.Network.CutOff(k.host)
		w.eventually("the claims to end", func() bool { return w.info().InFlight == 0 })
		if n := w.info().Totals.FailedAttempts; n != 1 {
			t.Errorf("%d attempts failed, want that of the running job", n)
		}
	})
}

// Such a loop has declared no concurrency, and settles nothing before its batch is full.
func TestLoopThatCollectsABatchNeedsFewRoundTrips(t *testing.T) {
	skipOverTLS(t)
	const size, delay = 200, 40 * time.Millisecond
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.pushN(size)
		w.b.Network.SetWeather(bubble.Weather{Delay: delay})
		k := w.consume("worker")
		began := time.Now()
		k.nextN(size)
		if roundTrips := time.Since(began) / (2 * delay); roundTrips > 15 {
			t.Errorf("a batch of %d took %d round trips", size, roundTrips)
		}
	})
}

func TestRefusedCancelNamesPrefetching(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ids := w.push("a", "b")
		w.consume("relay", client.Internal.DeferStarts(2))
		time.Sleep(soon)
		if _, err := w.g.Cancel(t.Context(), ids[1]); err == nil || !strings.Contains(err.Error(), "prefetched") {
			t.Errorf("got %v, want a refusal that names prefetching", err)
		}
	})
}

func TestBatchesGrowIfTheLoopWaitsLessThanARoundTrip(t *testing.T) {
	skipOverTLS(t)
	const full, linger = 100, 10 * time.Millisecond
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.pushN(10 * full)
		w.b.Network.SetWeather(bubble.Weather{Delay: linger})
		k := w.consume("worker")
		var sizes []int
		for range 10 {
			batch := []*client.Message{k.next()}
			for len(batch) < full {
				m := k.take(linger)
				if m == nil {
					break
				}
				batch = append(batch, m)
			}
			time.Sleep(500 * time.Millisecond)
			for _, m := range batch {
				m.AckAsync()
			}
			sizes = append(sizes, len(batch))
		}
		if sizes[len(sizes)-1] != full {
			t.Errorf("the batches had the sizes %v", sizes)
		}
	})
}

// Q2: each worker runs one job when it crashes.
func TestCrashSparesLastAttemptsThatNoHandlerHasTaken(t *testing.T) {
	skipOverTLS(t)
	for name, start := range map[string]func(*world) *worker{
		"the loop has stopped waiting": func(w *world) *worker {
			w.b.Network.SetWeather(bubble.Weather{Delay: 10 * time.Millisecond})
			w.pushN(5)
			k := w.consume("worker")
			k.next()
			k.nothing(time.Millisecond)
			return k
		},
		"the other handlers hang": func(w *world) *worker {
			k := w.consume("worker", client.Concurrency(4))
			k.handle(4, func(ctx context.Context, m *client.Message) error {
				if string(m.Value) == "hang" {
					m.AckAsync()
				}
				<-ctx.Done()
				return nil
			})
			w.push("hang", "hang", "hang")
			time.Sleep(soon)
			w.pushN(5)
			return k
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
				k := start(w)
				time.Sleep(soon)
				w.b.Network.CutOff(k.host)
				w.eventually("the claims to end", func() bool { return w.info().InFlight == 0 })
				if n := w.info().Dead; n != 1 {
					t.Errorf("%d dead letters, want 1", n)
				}
			})
		})
	}
}
