// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// explosiveError panics with itself, from which package fmt does not recover.
type explosiveError struct{}

func (e explosiveError) Error() string { panic(e) }

func TestBrokenHandlerFailsOnlyItsAttempt(t *testing.T) {
	faults := map[string]func() error{
		"goexit":       func() error { runtime.Goexit(); return nil },
		"nil error":    func() error { return (*os.PathError)(nil) },
		"nil postpone": func() error { return (*client.PostponeError)(nil) },
		"nil reply":    func() error { return (*client.ErrorReply)(nil) },
		"nil cause":    func() error { return client.RejectMessage((*os.LinkError)(nil)) },
		"explosive":    func() error { return explosiveError{} },
	}
	for _, limit := range []time.Duration{0, time.Minute} {
		run(t, nil, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
			for name := range faults {
				w.push(name)
			}
			s := w.service()
			stop := s.work(func(_ context.Context, m *client.Message) error {
				if m.Attempt > 1 {
					return nil
				}
				return faults[string(m.Value)]()
			}, client.TimeLimit(limit))
			w.eventually("the second attempts", func() bool { return w.info().Totals.Acked == uint64(len(faults)) })
			w.must(stop())
			if failed := w.info().Totals.FailedAttempts; failed != uint64(len(faults)) {
				t.Errorf("%d attempts failed, want %d", failed, len(faults))
			}
			s.wantLines(len(faults), "panicked", "attempt=1")
			s.wantLines(1, "called runtime.Goexit", "work_failures_test.go")
		})
	}
}

// exitingError ends the goroutine that describes it.
type exitingError struct{}

func (exitingError) Error() string { runtime.Goexit(); return "" }

func TestPanicValueThatEndsItsGoroutineFailsTheAttempt(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
		w.push("job")
		s := w.service()
		stop := s.work(func(context.Context, *client.Message) error { panic(exitingError{}) })
		time.Sleep(5 * time.Second)
		w.must(stop())
		if acked, dead := w.info().Totals.Acked, len(w.dead()); acked != 0 || dead != 1 {
			t.Errorf("%d jobs are acked and %d dead, want 0 and 1", acked, dead)
		}
		s.wantLines(1, "dead letter", "the handler did not return")
	})
}

func TestWorkerStartsNoPrefetchedJobOnAReadOnlySite(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		const jobs, handlers = 200, 4
		w.pushN(jobs)
		var started atomic.Uint64
		stop := w.service().work(func(context.Context, *client.Message) error {
			started.Add(1)
			time.Sleep(time.Second)
			return nil
		}, client.Concurrency(handlers))
		time.Sleep(3500 * time.Millisecond)
		_, err := w.n.API().SetReadOnly(t.Context(), "b.example")
		w.must(err)
		before := started.Load()
		time.Sleep(time.Minute)
		if late := started.Load() - before; late > handlers { // each may start a job before the first refusal arrives
			t.Errorf("%d jobs started during the mode, want at most %d", late, handlers)
		}
		w.must(w.n.API().LiftReadOnly(t.Context()))
		time.Sleep(2 * time.Minute)
		w.must(stop())
		if acked := w.info().Totals.Acked; acked != jobs || started.Load() != jobs {
			t.Errorf("%d jobs started and %d are acked, want %d", started.Load(), acked, jobs)
		}
		w.wantNoFailedAttempts()
	})
}

func TestIdleWorkerLogsOnceWhyItCannotRejoin(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		s := w.service()
		stop := s.work(func(context.Context, *client.Message) error { return nil })
		time.Sleep(time.Second)
		w.restart()
		time.Sleep(time.Minute)
		s.wantLines(0, "delivery is interrupted")
		_, err := w.n.API().SetReadOnly(t.Context(), "b.example")
		w.must(err)
		w.restart()
		time.Sleep(time.Minute)
		w.must(stop())
		s.wantLines(1, "delivery is interrupted")
		s.wantLines(1, "WARN", "delivery is interrupted", "queue=q group=g", "b.example")
	})
}

func TestWorkWithASilentBrokerSucceedsOnlyIfItsJobsAreAcked(t *testing.T) {
	const never = time.Hour
	for i, c := range []struct{ signal, heal time.Duration }{ // both count from the start of the silence
		{0, never},
		{500 * time.Millisecond, never},
		{20 * time.Second, never}, // the connection times out during the grace period
		{time.Minute, never},      // the claims have lapsed before it
		{500 * time.Millisecond, 5 * time.Second},
		{20 * time.Second, 40 * time.Second},
	} {
		run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
			w.pushN(400)
			var started atomic.Uint64
			s := w.service()
			stop := s.work(func(context.Context, *client.Message) error {
				started.Add(1)
				time.Sleep(50 * time.Millisecond)
				return nil
			}, client.Concurrency(8))
			for started.Load() < 20 {
				time.Sleep(10 * time.Millisecond)
			}
			time.Sleep(time.Duration(i) * 11 * time.Millisecond)
			w.b.Network.CutOff(s.host)
			defer time.AfterFunc(c.heal, w.b.Network.Heal).Stop()
			time.Sleep(c.signal)
			err := stop()
			if acked := w.info().Totals.Acked; err == nil && acked != started.Load() {
				t.Errorf("%v: Work returned nil with %d jobs started and %d acked", c, started.Load(), acked)
			}
			if c.heal == never {
				if !errors.Is(err, client.ErrTimeout) {
					t.Errorf("%v: got %v, want ErrTimeout", c, err)
				}
				s.wantLines(1, "settlements failed")
				s.wantLines(1, "settlements failed", "message=0/", "no broker responded")
			}
			if c.signal >= 20*time.Second {
				s.wantLines(1, "settlements are unconfirmed", "queue=q group=g shard=0")
			}
			w.b.Network.Heal()
		})
	}
}

func TestWorkerLogsTheLimitOfDeadLetters(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1, MaxDeadLetters: 2}, func(_ *testing.T, w *world) {
		for _, pushes := range []int{2, 0} { // the second worker starts at the limit
			s := w.service()
			stop := s.work(func(context.Context, *client.Message) error { return errors.New(strings.Repeat("x", 100_000)) })
			time.Sleep(25 * time.Second)
			w.pushN(pushes)
			time.Sleep(time.Minute)
			w.must(stop())
			s.wantLines(1, "WARN", "limit of dead letters", "queue=q group=g shard=0 limit=2")
			s.wantLines(pushes, "(100000 bytes)")
			s.wantLines(0, strings.Repeat("x", 3000))
		}
	})
}

func TestWorkerLogsThatAllHandlersIgnoreTheirTimeLimit(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
		unstick := make(chan struct{})
		defer close(unstick)
		s := w.service()
		stop := s.work(func(context.Context, *client.Message) error { <-unstick; return nil },
			client.Concurrency(2), client.TimeLimit(time.Second))
		for lines := range 2 {
			w.push("stuck")
			time.Sleep(time.Minute)
			s.wantLines(lines, "WARN", "no job can start")
		}
		if err := stop(); !errors.Is(err, client.ErrTimeout) || !strings.Contains(err.Error(), "group g were still running after the GracePeriod") {
			t.Errorf("got %v", err)
		}
	})
}

func TestHandlerLearnsThatItsGroupIsDeleted(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.push("job")
		time.AfterFunc(5*time.Second, func() { _ = w.g.Delete(t.Context()) })
		var cause error
		_ = w.q.Work(t.Context(), "g", func(ctx context.Context, _ *client.Message) error {
			<-ctx.Done()
			cause = context.Cause(ctx)
			return cause
		})
		if !errors.Is(cause, client.ErrDeleted) {
			t.Errorf("got %v, want ErrDeleted", cause)
		}
	})
}

func TestErrorsNameTheirQueue(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		ctx := t.Context()
		w.pushRecord(client.Record{Key: []byte("k")})
		m := w.consume("c").next()
		stale := client.Record{Key: []byte("k")}.With(client.IfVersion(99))
		invalid := client.GroupConfig{MaxDeadLetters: -5}
		second := func(_ any, err error) error { return err }
		for name, err := range map[string]error{
			"Push":          second(w.q.Push(ctx, stale)),
			"Wait":          second(w.q.PushAsync(ctx, stale).Wait(ctx)),
			"PushBatch":     second(w.q.PushBatch(ctx, stale)),
			"empty batch":   second(w.q.PushBatch(ctx)),
			"Info":          second(w.q.Group("missing").Info(ctx)),
			"Message":       second(w.q.Group("missing").Message(ctx, m.ID())),
			"Jobs":          second(w.q.Group("missing").Jobs(ctx, client.JobQuery{State: client.Ready})),
			"Ensure":        w.g.Ensure(ctx, invalid),
			"Update":        w.g.Update(ctx, invalid),
			"Change":        w.g.Change(ctx, client.GroupConfig{}, invalid),
			"Nack":          m.Nack(ctx, -1),
			"Postpone":      m.Postpone(ctx, -1),
			"Extend":        m.Extend(ctx, -1),
			"ReplyError":    m.ReplyError(ctx, "\n", ""),
			"AckAndPublish": second(m.AckAndPublish(ctx, client.Record{Delay: -1})),
		} {
			if err == nil || !strings.Contains(strings.NewReplacer(":", " ", "/", " ").Replace(err.Error()), " q ") {
				t.Errorf("%s: got %v", name, err)
			}
		}
	})
}
