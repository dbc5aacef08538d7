// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// service is an application's process, with a client and a log of its own.
type service struct {
	w    *world
	host netip.Addr
	c    *client.Client

	mu  sync.Mutex
	log strings.Builder
}

func (w *world) service() *service {
	s := &service{w: w, host: newHost(w.b)}
	s.c = w.n.ConnectFrom(s.host, client.WithLogger(slog.New(slog.NewTextHandler(s, nil))))
	return s
}

func (s *service) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

// lines returns the lines of the log that have all the parts.
func (s *service) lines(parts ...string) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(strings.Lines(s.log.String())), func(line string) bool {
		return slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) })
	})
}

func (s *service) wantLines(n int, parts ...string) {
	s.w.t.Helper()
	if got := len(s.lines(parts...)); got != n {
		s.w.t.Errorf("got %d lines with %q, want %d:\n%s", got, parts, n, strings.Join(s.lines(), ""))
	}
}

// work runs a worker of g. stop ends its context, as SIGTERM would, and returns its result.
func (s *service) work(h client.Handler, opts ...client.ConsumeOption) (stop func() error) {
	ctx, cancel := context.WithCancel(s.w.t.Context())
	done := make(chan error, 1)
	go func() { done <- s.c.Queue("q").Work(ctx, "g", h, opts...) }()
	return func() error {
		cancel()
		return <-done
	}
}

func TestSignalDuringShortJobsRunsEachOnce(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		const jobs = 1000
		w.pushN(jobs)
		var runs [jobs + 1]atomic.Int32
		var started, finished atomic.Int32
		job := client.JSON(func(ctx context.Context, _ *client.Message, n int) error {
			runs[n].Add(1)
			started.Add(1)
			time.Sleep(time.Duration(10+n%20) * time.Millisecond)
			finished.Add(1)
			return ctx.Err()
		})
		deploys := 0
		for ; finished.Load() < jobs; deploys++ {
			s := w.service()
			stop := s.work(job, client.Concurrency(8))
			time.Sleep(503*time.Millisecond + slack(time.Second))
			w.must(stop())
			s.c.Close()
			if acked := w.info().Totals.Acked; started.Load() != finished.Load() || acked != uint64(started.Load()) {
				t.Fatalf("Work returned with %d jobs started, %d finished and %d acked", started.Load(), finished.Load(), acked)
			}
			s.wantLines(0)
		}
		for n := 1; n <= jobs; n++ {
			if got := runs[n].Load(); got != 1 {
				t.Errorf("job %d ran %d times", n, got)
			}
		}
		if deploys < 2 {
			t.Error("no signal came during the jobs")
		}
		w.wantNoFailedAttempts()
	})
}

func TestStuckHandlerDelaysWorkOnlyByTheGracePeriod(t *testing.T) {
	for name, acksFirst := range map[string]bool{"unsettled": false, "settled": true} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{AckWait: 4 * time.Second}, func(t *testing.T, w *world) {
				w.push("stuck")
				unstick, cancelled := make(chan struct{}), make(chan time.Time, 1)
				defer close(unstick)
				stop := w.service().work(func(ctx context.Context, m *client.Message) error {
					if acksFirst {
						m.AckAsync()
					}
					<-ctx.Done()
					cancelled <- time.Now()
					<-unstick
					return nil
				})
				time.Sleep(soon + slack(time.Second))
				signalled := time.Now()
				err := stop()
				if took := time.Since(signalled); !errors.Is(err, client.ErrTimeout) || took > client.DefaultGracePeriod+soon {
					t.Errorf("Work returned %v after %v", err, took)
				}
				if after := (<-cancelled).Sub(signalled); after < client.DefaultGracePeriod {
					t.Errorf("the handler's context ended after %v", after)
				}
				if !acksFirst {
					w.is(w.consume("next").next(), "stuck", 1)
				}
			})
		})
	}
}

func TestWorkReportsAJobThatIsLostWhileItDrains(t *testing.T) {
	for name, c := range map[string]struct {
		job  time.Duration
		line string
	}{
		"its ack is refused":       {3 * time.Second, "settlements failed"},
		"its extension is refused": {20 * time.Second, "lost its claim"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				w.push("job")
				s := w.service()
				stop := s.work(func(context.Context, *client.Message) error { time.Sleep(c.job); return nil })
				time.Sleep(soon + slack(time.Second))
				stopped := make(chan error)
				go func() { stopped <- stop() }()
				time.Sleep(time.Millisecond)
				w.must(w.g.Reset(t.Context())) // it ends all claims
				if err := <-stopped; !errors.Is(err, client.ErrNoLongerOwner) {
					t.Errorf("got %v, want ErrNoLongerOwner", err)
				}
				s.wantLines(1, c.line, "queue=q group=g")
			})
		})
	}
}

func TestWorkEndsWithItsCause(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(t *testing.T, w *world) {
		idle := func(context.Context, *client.Message) error { return nil }
		want := func(err, code error, text string) {
			t.Helper()
			if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %v with %q", err, code, text)
			}
		}
		ctx := t.Context()
		want(w.q.Work(ctx, "g", nil), client.ErrBadRequest, "nil")
		want(w.q.Work(ctx, "g", idle, client.GracePeriod(0)), client.ErrBadRequest, "grace")
		want(w.c.Queue("typo").Work(ctx, "g", idle), client.ErrNotFound, "typo")
		want(w.q.Work(ctx, "g", idle, client.EnsureGroup(client.GroupConfig{MaxAttempts: 2})), client.ErrConflict, "omit")
		_, err := w.c.Publisher("q").Publish(ctx, client.Record{Delay: -1})
		want(err, client.ErrBadRequest, " q: ")
		w.must(w.service().work(idle)()) // a signal while it joins

		time.AfterFunc(5*time.Second, func() { _ = w.g.Delete(ctx) })
		want(w.q.Work(ctx, "g", idle), client.ErrDeleted, " q")
	})
}

func TestConcurrencyAboveTheDefaultOfMaxInFlightIsReached(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		const jobs = client.DefaultMaxInFlight + 10
		w.pushN(jobs)
		var started atomic.Int32
		stop := w.service().work(func(context.Context, *client.Message) error {
			started.Add(1)
			time.Sleep(10 * time.Second)
			return nil
		}, client.Concurrency(jobs))
		time.Sleep(5 * time.Second)
		if got := started.Load(); got != jobs {
			t.Errorf("%d jobs run, want %d", got, jobs)
		}
		w.must(stop())
	})
}

func TestWorkerLogsFailuresWithoutValues(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 2}, func(t *testing.T, w *world) {
		type job struct {
			Do string
			At time.Time
		}
		ids := w.push(`{"do":"fail"}`, `{"do":"panic"}`, `{"do":"hang"}`, `{"at":"secret"}`, `{"do":"secret"}`)
		about := func(i int) string { return fmt.Sprintf("queue=q group=g message=%s ", ids[i]) }
		s := w.service()
		stop := s.work(client.JSON(func(ctx context.Context, _ *client.Message, j job) error {
			switch j.Do {
			case "fail":
				return errors.New("declined")
			case "panic":
				panic("bug")
			case "hang":
				<-ctx.Done()
			}
			return nil
		}), client.TimeLimit(time.Second))
		w.eventually("four dead letters", func() bool { return w.info().Dead == 4 })
		w.must(stop())

		s.wantLines(1, "WARN", "attempt failed", about(0), "attempt=1", "declined")
		s.wantLines(1, "ERROR", "dead letter", about(0), "attempt=2", "declined")
		s.wantLines(2, "ERROR", "panicked", about(1), "work_test.go")
		s.wantLines(1, "dead letter", about(1), "bug")
		s.wantLines(2, about(2), "time limit")
		s.wantLines(1, "dead letter", about(3), "attempt=1", "does not decode into")
		s.wantLines(8)
		s.wantLines(0, "secret")
		if !slices.ContainsFunc(w.dead(), func(m *client.QueueRecord) bool { return strings.Contains(m.Error, "parsing time") }) {
			t.Error("no dead letter has the decoder's message")
		}
		for range 2 {
			w.must(s.c.Queue("q").Group("new").Ensure(t.Context(), client.GroupConfig{}))
		}
		s.wantLines(1, "created a group", "group=new")
	})
}

func TestFloodOfFailuresLeavesABoundedLog(t *testing.T) {
	run(t, nil, client.GroupConfig{MaxAttempts: 1}, func(_ *testing.T, w *world) {
		w.pushN(1000)
		s := w.service()
		// With fewer handlers, the flood outlasts one period of the log's limit on a slow link.
		stop := s.work(func(context.Context, *client.Message) error { return errors.New("down") }, client.Concurrency(64))
		w.eventually("the dead letters", func() bool { return w.info().Dead == 1000 })
		w.must(stop())
		s.c.Close()
		s.wantLines(1, "suppressed", "dead letter", "count=990")
		s.wantLines(11)
	})
}

func TestOnlyALastingOutageIsLoggedAndPingFollowsIt(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		s := w.service()
		ping := func() error {
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			defer cancel()
			return s.c.Ping(ctx)
		}
		stop := s.work(func(context.Context, *client.Message) error { return nil })
		time.Sleep(soon + slack(time.Second))
		w.restart()
		time.Sleep(20 * time.Second)
		w.must(ping())
		s.wantLines(0)

		w.b.Network.CutOff(s.host)
		if err := ping(); !errors.Is(err, client.ErrUnavailable) { // the connection still seems open
			t.Errorf("a ping without a response: got %v, want ErrUnavailable", err)
		}
		time.Sleep(2 * time.Minute)
		s.wantLines(1, "WARN", "cannot connect")
		w.b.Network.Heal()
		w.must(s.c.Ping(t.Context()))
		w.must(stop())
		s.c.Close()
		s.wantLines(1, "connected to a broker again")
		if err := ping(); !errors.Is(err, client.ErrClosed) {
			t.Errorf("a ping after Close: got %v, want ErrClosed", err)
		}
	})
}

// R13
func TestBatchCountsAsReadWhenTheNextIsRequested(t *testing.T) {
	run(t, &control.QueueSpec{Shards: new(2)}, client.GroupConfig{}, func(t *testing.T, w *world) {
		for _, n := range numbers(1, 10) {
			w.pushRecord(client.Record{Key: []byte(n), Value: []byte(n)})
		}
		// read takes some batches of at most four records, and closes the subscription.
		read := func(batches int, from client.SubscribeOption) (got [][]string, position string) {
			s, err := w.c.Subscribe(t.Context(), "q", from)
			w.must(err)
			defer s.Close()
			time.Sleep(soon) // all records arrive
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for recs, err := range s.Batches(ctx, 4) {
				w.must(err)
				var values []string
				for _, r := range recs {
					values = append(values, string(r.Value))
				}
				got = append(got, values)
				if len(got) == batches {
					break
				}
			}
			return got, s.Position()
		}
		first, position := read(2, client.Durable("model"))
		afterToken, _ := read(1, client.FromPosition(position))
		w.are(slices.Concat(first[0], first[1], afterToken[0]), numbers(1, 10)...)
		afterCursor, _ := read(2, client.Durable("model"))
		w.are(slices.Concat(first[0], afterCursor[0], afterCursor[1]), numbers(1, 10)...)
		if len(first[0]) != 4 || len(afterToken[0]) != 2 {
			t.Errorf("got the batches %q and %q", first, afterToken)
		}
	})
}
