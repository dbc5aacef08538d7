// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const (
	poisonJobs = 60
	poison     = "21"
)

// startCounts counts how often the workers have started each job.
type startCounts struct {
	mu      sync.Mutex
	started map[string]int
}

// crashingWorker runs jobs until the poison cuts it off, as the end of its process would. It reports whether that
// happened before the group had finished.
func (w *world) crashingWorker(r *startCounts, handlers int, took time.Duration) (crashed bool) {
	k := w.consume("worker", client.Concurrency(handlers))
	ctx, stop := context.WithCancel(w.t.Context())
	var handling sync.WaitGroup
	defer handling.Wait()
	defer stop()
	// step runs f unless the worker has crashed. No packet leaves it after that.
	step := func(f func()) {
		r.mu.Lock()
		defer r.mu.Unlock()
		if !crashed {
			f()
		}
	}
	handling.Go(func() {
		_ = k.Handle(ctx, handlers, func(_ context.Context, m *client.Message) error {
			job := string(m.Value)
			step(func() {
				r.started[job]++
				if job == poison {
					w.b.Network.CutOff(k.host)
					crashed = true
				}
			})
			time.Sleep(took)
			return nil
		})
	})
	w.eventually("a crash or the last job", func() bool {
		alive := false
		step(func() { alive = true })
		i := w.info()
		return !alive || i.Totals.Acked+i.Dead == poisonJobs
	})
	return crashed
}

// Q2, with the jobs that the workers really start.
func TestCrashingJobUsesOnlyItsOwnAttempts(t *testing.T) {
	skipOverTLS(t)
	for _, x := range []struct {
		attempts, handlers, shards int
		took                       time.Duration
	}{
		{1, 1, 1, 0},
		{1, 1, 3, 0},
		{1, 4, 3, time.Second},
		{2, 1, 3, 0},
		{2, 4, 1, time.Millisecond},
		{3, 1, 1, 0},
		{3, 4, 3, time.Second},
	} {
		t.Run(fmt.Sprintf("%+v", x), func(t *testing.T) {
			cfg := client.GroupConfig{MaxAttempts: x.attempts, AckWait: 5 * time.Second}
			run(t, &control.QueueSpec{Shards: &x.shards}, cfg, func(t *testing.T, w *world) {
				w.pushN(poisonJobs)
				r := &startCounts{started: map[string]int{}}
				for crashes := 1; w.crashingWorker(r, x.handlers, x.took); crashes++ {
					if crashes > x.attempts {
						t.Fatalf("the poison has crashed %d workers", crashes)
					}
				}
				for job, n := range r.started {
					if n > x.attempts {
						t.Errorf("job %s started %d times", job, n)
					}
				}
				var innocent []string
				for _, m := range w.dead() {
					if job := string(m.Value); job != poison {
						innocent = append(innocent, job)
					}
				}
				// With one attempt, the jobs of the other handlers cannot run again.
				if len(innocent) >= x.handlers || (x.attempts > 1 && len(innocent) > 0) {
					t.Errorf("jobs %v are dead letters", innocent)
				}
				if i := w.info(); r.started[poison] == 0 || i.Dead != uint64(len(innocent)+1) {
					t.Errorf("the poison started %d times, and is no dead letter: %+v", r.started[poison], i)
				}
			})
		})
	}
}

// Each worker fails at the poison, and closes its consumer on the way out.
func TestPanicThatUnwindsThroughCloseCounts(t *testing.T) {
	process := func(m *client.Message) {
		if string(m.Value) == poison {
			panic("poison")
		}
		m.AckAsync()
	}
	loop := func(k *worker) {
		ctx, cancel := context.WithTimeout(k.w.t.Context(), time.Minute)
		defer cancel()
		for m, err := range k.Messages(ctx) {
			if err == nil {
				process(m)
			}
		}
	}
	batches := func(k *worker) {
		for m := k.take(time.Minute); m != nil; m = k.take(time.Minute) {
			batch := []*client.Message{m}
			for !m.Suspect() && len(batch) < 8 {
				if m = k.take(soon); m == nil {
					break
				}
				batch = append(batch, m)
			}
			for _, m := range batch {
				process(m)
			}
		}
	}
	for name, work := range map[string]func(*worker){
		"consumer": func(k *worker) {
			defer k.Close()
			loop(k)
		},
		"client": func(k *worker) {
			defer k.c.Close()
			loop(k)
		},
		"drain": func(k *worker) {
			ctx, cancel := context.WithTimeout(k.w.t.Context(), 20*time.Second)
			defer cancel()
			defer func() { _ = k.Drain(ctx) }()
			loop(k)
		},
		"recovered before the close": func(k *worker) {
			defer k.Close()
			defer func() { _ = recover() }()
			loop(k)
		},
		"a batch in the loop, recovered": func(k *worker) {
			defer k.Close()
			defer func() { _ = recover() }()
			ctx, cancel := context.WithTimeout(k.w.t.Context(), 10*time.Second)
			defer cancel()
			var batch []*client.Message
			for m, err := range k.Messages(ctx) {
				if err == nil {
					batch = append(batch, m)
				}
				if err != nil || m.Suspect() || len(batch) == 8 {
					for _, m := range batch {
						process(m)
					}
					batch = nil
				}
			}
		},
		"outside the loop": func(k *worker) {
			defer k.Close()
			batches(k)
		},
		"outside the loop, client": func(k *worker) {
			defer func() { k.c.Close() }()
			batches(k)
		},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := client.GroupConfig{MaxAttempts: 3, Backoff: []time.Duration{time.Millisecond}}
			run(t, nil, cfg, func(t *testing.T, w *world) {
				w.pushN(poisonJobs)
				for range 4 { // three fail, and one finishes the rest
					func() {
						defer func() { _ = recover() }()
						work(w.consume("worker"))
					}()
				}
				dead := w.dead()
				if i := w.info(); len(dead) != 1 || string(dead[0].Value) != poison || i.Totals.Acked != poisonJobs-1 {
					t.Errorf("%d dead letters, want only the poison: %+v", len(dead), i)
				}
			})
		})
	}
}

func TestApplicationSettlesAfterRecoveringFromAPanic(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.push("bad", "held")
		k := w.consume("worker")
		var current *client.Message
		func() {
			defer func() { w.must(current.Reject(t.Context(), fmt.Sprint(recover()))) }()
			for current = range k.Messages(t.Context()) {
				panic("mine")
			}
		}()
		w.is(k.next(), "held", 1)
		k.Close()
		w.is(w.consume("next").next(), "held", 1) // the close was orderly
		if dead := w.dead(); len(dead) != 1 || dead[0].Error != "mine" {
			t.Errorf("dead letters: %+v", dead)
		}
	})
}
