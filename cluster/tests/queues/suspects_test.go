// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// withSuspect runs a test in which the message "suspect" is about to time out before its last
// attempt, which makes it a suspect. timeOut waits for that.
func withSuspect(t *testing.T, test func(t *testing.T, w *world, timeOut func())) {
	t.Helper()
	run(t, &control.QueueSpec{Shards: new(3)}, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
		hung := w.consume("hung")
		w.push("suspect")
		m := hung.next()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go func() { _ = hung.Drain(ctx) }() // it keeps its claim and receives nothing else
		test(t, w, func() {
			w.must(m.Extend(t.Context(), time.Millisecond))
			time.Sleep(10 * time.Millisecond)
		})
	})
}

func TestBusyWorkerPassesSuspectOnAndResumes(t *testing.T) {
	withSuspect(t, func(_ *testing.T, w *world, timeOut func()) {
		busy := w.consume("busy", client.Concurrency(2))
		for w.push("long")[0].Shard == w.idOf("suspect").Shard {
			w.ack(busy.next())
		}
		w.is(busy.next(), "long", 1)
		timeOut()
		idle := w.consume("idle")
		m := idle.next()
		w.is(m, "suspect", 2)
		w.push(numbers(1, 6)...)
		w.are(busy.rest(soon), numbers(1, 6)...)
		w.ack(m)
	})
}

// idOf returns the ID of the message with the given body.
func (w *world) idOf(body string) client.MessageID {
	w.t.Helper()
	for m, err := range w.q.Find(w.t.Context()) {
		w.must(err)
		if string(m.Value) == body {
			return m.ID()
		}
	}
	w.t.Fatalf("no message %q", body)
	return client.MessageID{}
}

// The jobs overlap and outlast the ack wait, so the worker is never idle by chance.
func TestSuspectRunsAloneOnWorkerThatIsAlwaysBusy(t *testing.T) {
	withSuspect(t, func(t *testing.T, w *world, timeOut func()) {
		var running, started atomic.Int32
		var done atomic.Bool
		w.push(numbers(1, 40)...)
		w.consume("busy", client.Concurrency(2)).handle(2, func(ctx context.Context, m *client.Message) error {
			n, others := started.Add(1), running.Add(1)-1
			defer running.Add(-1)
			select {
			case <-time.After(time.Duration(30+3*n) * time.Second):
			case <-ctx.Done():
			}
			if string(m.Value) == "suspect" {
				if others += started.Load() - n; others != 0 {
					t.Errorf("%d jobs ran concurrently with the suspect", others)
				}
				done.Store(true)
			}
			return nil
		})
		time.Sleep(soon)
		timeOut()
		w.eventually("the suspect", done.Load)
		time.Sleep(soon)
		if i := w.info(); running.Load() != 2 || i.Totals.FailedAttempts != 1 {
			t.Errorf("%d jobs are running, want 2 and no further failed attempt: %+v", running.Load(), i)
		}
	})
}

func TestWaitingSuspectKeepsItsLastAttempt(t *testing.T) {
	for name, interrupt := range map[string]func(*world, *worker, *client.Message){
		"close": func(_ *world, k *worker, _ *client.Message) { k.Close() },
		"crash": func(w *world, k *worker, _ *client.Message) {
			w.b.Network.CutOff(k.host)
			time.Sleep(time.Minute)
		},
		"not reading": func(w *world, _ *worker, m *client.Message) {
			w.ack(m)
			time.Sleep(time.Minute)
		},
		"pause": func(w *world, k *worker, m *client.Message) {
			w.must(w.g.Pause(w.t.Context()))
			w.ack(m)
			k.nothing(soon)
			k.Close()
			w.must(w.g.Resume(w.t.Context()))
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "crash" {
				skipOverTLS(t)
			}
			withSuspect(t, func(_ *testing.T, w *world, timeOut func()) {
				k := w.consume("busy", client.Concurrency(2))
				w.push("long")
				m := k.next()
				timeOut()
				k.nothing(soon)
				interrupt(w, k, m)
				w.consume("next").rest(soon)
				if i := w.info(); i.Totals.Acked != 2 {
					w.t.Errorf("want both messages acked: %+v", i)
				}
			})
		})
	}
}
