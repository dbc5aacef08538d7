// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/wire/control"
)

const (
	workerRoundTrip = 50 * time.Millisecond
	workerHandlers  = 8
)

// farQueue is a queue of numbered jobs whose workers are a round trip away.
type farQueue struct {
	*farNode
	queue *client.Queue
	group *client.Group

	mu       sync.Mutex
	starts   map[int]int // by job
	suspects int
}

func newFarQueue(t *testing.T, b *Bubble, attempts, jobs int) *farQueue {
	x := &farQueue{farNode: &farNode{Node: b.Start(), t: t, up: netem.NewPath(1), down: netem.NewPath(2)}, starts: map[int]int{}}
	x.OverTLS()
	must(x.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q", Shards: new(1)}))(t)
	x.queue = x.Connect().Queue("q")
	x.group = x.queue.Group("g")
	must(0, x.group.Ensure(soon(t), client.GroupConfig{MaxAttempts: attempts, Backoff: []time.Duration{time.Millisecond}}))(t)
	x.push(jobs)
	x.setLink(netem.Link{Delay: workerRoundTrip / 2})
	return x
}

func (x *farQueue) push(jobs int) {
	records := make([]client.Record, jobs)
	for i := range records {
		records[i].Value = []byte(strconv.Itoa(i))
	}
	must(x.queue.PushBatch(x.t.Context(), records...))(x.t)
}

// jobFunc runs a job for the given start, counted from 1. ctx ends with its worker.
type jobFunc func(ctx context.Context, job, start int) error

// startWorker starts a worker with default settings. kill ends its connections without a word, as kill -9 does.
func (x *farQueue) startWorker(handlers int, run jobFunc) (kill func()) {
	life, end := context.WithCancel(x.t.Context())
	var conns []net.Conn
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := x.dialTCP(ctx, address)
		x.mu.Lock()
		defer x.mu.Unlock()
		if err == nil && life.Err() != nil {
			return nil, errors.Join(life.Err(), conn.Close())
		}
		if err == nil {
			conns = append(conns, conn)
		}
		return conn, err
	}
	consumer := must(x.connect(client.WithTCPConn(dial)).Queue("q").Consume(x.t.Context(), "g", client.Concurrency(handlers)))(x.t)
	var handling sync.WaitGroup
	x.t.Cleanup(handling.Wait)
	handling.Go(func() {
		_ = consumer.Handle(life, handlers, func(ctx context.Context, m *client.Message) error {
			job, _ := strconv.Atoi(string(m.Value))
			suspect := m.Suspect()
			x.mu.Lock()
			x.starts[job]++
			start := x.starts[job]
			if suspect {
				x.suspects++
			}
			x.mu.Unlock()
			return run(ctx, job, start)
		})
	})
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		for _, conn := range conns {
			_ = conn.Close()
		}
		end()
	}
}

// crashAt runs the jobs until the given one, which kills its worker once, and starts the worker's successor. Each
// handler is within a job at the crash, so none is about to take another.
func (x *farQueue) crashAt(culprit int, run jobFunc) {
	reached := make(chan struct{})
	kill := x.startWorker(workerHandlers, func(ctx context.Context, job, start int) error {
		if job == culprit {
			close(reached)
		}
		select {
		case <-reached:
			<-ctx.Done()
			return ctx.Err()
		default:
			return run(ctx, job, start)
		}
	})
	<-reached
	time.Sleep(4 * workerRoundTrip)
	kill()
	x.startWorker(workerHandlers, run)
}

// awaitJobs waits until so many jobs are acked or dead.
func (x *farQueue) awaitJobs(jobs int) {
	waitUntil(x.t, "the jobs have ended", func() bool {
		i := must(x.group.Info(soon(x.t)))(x.t)
		return i.Totals.Acked+i.Dead == uint64(jobs)
	})
}

// timeJobs returns how many round trips a worker takes from its first start to that of the last job.
func (x *farQueue) timeJobs(handlers, jobs int, work time.Duration) float64 {
	started := make(chan time.Time, jobs)
	x.startWorker(handlers, func(context.Context, int, int) error {
		started <- time.Now()
		time.Sleep(work)
		return nil
	})
	first := <-started
	for range jobs - 1 {
		<-started
	}
	return x.tripsSince(first)
}

func succeed(context.Context, int, int) error { return nil }

// Q2
func TestCrashMakesNoDeadLetterOfAJobThatNeedsItsSecondAttempt(t *testing.T) {
	const jobs = 1000
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := newFarQueue(t, b, 2, jobs)
		x.crashAt(jobs/2+1, func(_ context.Context, job, start int) error {
			if job%10 == 0 && start == 1 {
				return errors.New("try again")
			}
			return nil
		})
		x.awaitJobs(jobs)
		x.mu.Lock()
		defer x.mu.Unlock()
		early := 0
		for r, err := range x.group.DeadLetters(soon(t)) {
			must(0, err)(t)
			if x.starts[must(strconv.Atoi(string(r.Value)))(t)] < 2 {
				early++
			}
		}
		if early > 0 {
			t.Errorf("%d jobs became dead letters before their second start", early)
		}
	})
}

func TestCrashOfAFastWorkerAddsOnlySeconds(t *testing.T) {
	const jobs = 1000
	for _, attempts := range []int{2, 10} {
		t.Run(fmt.Sprint(attempts, " attempts"), func(t *testing.T) {
			var took [2]time.Duration
			for crashes := range took {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					x := newFarQueue(t, b, attempts, jobs)
					began := time.Now()
					if crashes == 0 {
						x.startWorker(workerHandlers, succeed)
					} else {
						x.crashAt(jobs/2, succeed)
					}
					x.awaitJobs(jobs)
					took[crashes] = time.Since(began)
					x.mu.Lock()
					defer x.mu.Unlock()
					if x.suspects > workerHandlers {
						t.Errorf("%d jobs ran alone as suspects, but only %d were running at the crash", x.suspects, workerHandlers)
					}
				})
			}
			t.Logf("the jobs took %v, and %v with a crash", took[0], took[1])
			if added := took[1] - took[0]; added > 4*time.Second {
				t.Errorf("the crash added %v", added)
			}
		})
	}
}

func TestWaitingJobsOfManyShardsCanBeCancelled(t *testing.T) {
	const shards, jobs = 12, 100
	for name, start := range map[string]func(t *testing.T, b *Bubble) *Node{
		"one broker": func(t *testing.T, b *Bubble) *Node {
			n := b.Start()
			must(n.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "s", Shards: new(shards)}))(t)
			return n
		},
		"three brokers": func(t *testing.T, b *Bubble) *Node {
			x := startBrokers(t, b)
			x.create(control.PresetQueue, control.LogSpec{Replicas: new(1), Shards: new(shards)})
			return x.Node
		},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				q := start(t, b).Connect().Queue("s")
				consumer := must(q.Consume(t.Context(), "g", client.Concurrency(workerHandlers)))(t)
				var handling sync.WaitGroup
				t.Cleanup(handling.Wait)
				handling.Go(func() {
					_ = consumer.Handle(t.Context(), workerHandlers, func(ctx context.Context, _ *client.Message) error {
						<-ctx.Done()
						return ctx.Err()
					})
				})
				var ids []client.MessageID
				for i := range jobs {
					ack := must(q.Push(t.Context(), keyRecord(fmt.Sprint(i), "")))(t)
					ids = append(ids, client.MessageID{Shard: ack.Shard, Offset: ack.Offset})
				}
				time.Sleep(time.Second)
				refused := 0
				for _, id := range ids {
					if _, err := q.Group("g").Cancel(soon(t), id); err != nil {
						refused++
					}
				}
				// Two brokers may fill their parts of the window after the handlers have taken the jobs of the third.
				if refused < workerHandlers || refused >= 2*workerHandlers {
					t.Errorf("%d cancels were refused, and %d jobs are running", refused, workerHandlers)
				}
			})
		})
	}
}

func TestStartWindowOpensInFewRoundTrips(t *testing.T) {
	for _, handlers := range []int{1, workerHandlers} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := newFarQueue(t, b, 0, client.DefaultMaxInFlight)
			trips := x.timeJobs(handlers, client.DefaultMaxInFlight, 0)
			t.Logf("%d handlers: %.1f round trips", handlers, trips)
			if trips > 2.5 {
				t.Errorf("%d handlers took %.1f round trips to start a backlog that fits in flight", handlers, trips)
			}
		})
	}
}

// With three attempts, a worker runs many jobs per round trip. With fewer, each handler runs a job per round trip.
// The jobs take some time, or the rate would depend on how the scheduler batches their acks.
func TestJobsPerSecondOfAFarWorker(t *testing.T) {
	for _, tc := range []struct {
		attempts, handlers, jobs int
		work                     time.Duration
		want                     float64
	}{
		{1, workerHandlers, 400, time.Microsecond, 160},
		{2, workerHandlers, 400, time.Microsecond, 160},
		{2, 1, 50, time.Microsecond, 20},
		{3, workerHandlers, 8000, time.Microsecond, 3137},
		{3, 1, 8000, 10 * time.Microsecond, 2580},
		{3, workerHandlers, 2000, 10 * time.Millisecond, 769},
	} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := newFarQueue(t, b, tc.attempts, tc.jobs)
			got := float64(tc.jobs) / x.timeJobs(tc.handlers, tc.jobs, tc.work) / workerRoundTrip.Seconds()
			t.Logf("%d attempts, %d handlers, jobs of %v: %.0f jobs/s", tc.attempts, tc.handlers, tc.work, got)
			if got < 0.9*tc.want {
				t.Errorf("want at least 90%% of %.0f jobs/s", tc.want)
			}
		})
	}
}
