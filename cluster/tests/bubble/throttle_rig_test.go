// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

// throttleAckWait is short, so that the rests of slots cost the tests little.
const throttleAckWait = 4 * time.Second

// throttleLayout is a way to spread a queue.
type throttleLayout struct{ brokers, shards int }

var throttleLayouts = []throttleLayout{{1, 1}, {1, 4}, {3, 3}}

func (l throttleLayout) String() string {
	return fmt.Sprintf("brokers=%d,shards=%d", l.brokers, l.shards)
}

// throttledQueue is a queue whose group has a throttle. It records what the handlers really do.
type throttledQueue struct {
	*Node
	throttleLayout
	t       *testing.T
	cluster *brokers // nil with one broker
	queue   *client.Queue
	group   *client.Group

	mu      sync.Mutex
	starts  []time.Time
	running map[string]int // by key; the empty key has the sum
	peak    map[string]int // the same for the highest counts so far
	done    int
}

func withThrottle(t *testing.T, layout throttleLayout, limits client.Throttle, scenario func(t *testing.T, x *throttledQueue)) {
	t.Run(layout.String(), func(t *testing.T) {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			x := &throttledQueue{throttleLayout: layout, t: t, running: map[string]int{}, peak: map[string]int{}}
			if layout.brokers == 1 {
				x.Node = b.Start()
				b.Network.SetWeather(Weather{Delay: time.Millisecond})
				must(x.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "s", Shards: &layout.shards}))(t)
			} else {
				x.cluster = startBrokers(t, b)
				x.cluster.create(control.PresetQueue, control.LogSpec{Replicas: new(3), Shards: &layout.shards})
				x.Node = x.cluster.Node
			}
			x.OverTLS()
			x.queue = x.Connect().Queue("s")
			x.group = x.queue.Group("g")
			must(0, x.group.Ensure(soon(t), client.GroupConfig{AckWait: throttleAckWait, MaxAttempts: client.Unlimited, Throttle: &limits}))(t)
			scenario(t, x)
		})
	})
}

func inEachLayout(t *testing.T, limits client.Throttle, scenario func(t *testing.T, x *throttledQueue)) {
	for _, layout := range throttleLayouts {
		withThrottle(t, layout, limits, scenario)
	}
}

// push pushes jobs with a key. If that is empty, each has its own, which spreads them over the shards.
func (x *throttledQueue) push(jobs int, key string) {
	records := make([]client.Record, jobs)
	for i := range records {
		records[i].Key = []byte(key)
		if key == "" {
			records[i].Key = fmt.Append(nil, "job", i)
		}
	}
	must(x.queue.PushBatch(x.t.Context(), records...))(x.t)
}

// throttledWorker is a process with a consumer.
type throttledWorker struct {
	x      *throttledQueue
	conns  []net.Conn
	end    context.CancelFunc
	killed atomic.Bool
}

// disconnect breaks the worker's connections. Its jobs go on.
func (w *throttledWorker) disconnect() {
	w.x.mu.Lock()
	defer w.x.mu.Unlock()
	for _, conn := range w.conns {
		_ = conn.Close()
	}
}

// kill ends the worker without a word, as kill -9 does.
func (w *throttledWorker) kill() {
	w.killed.Store(true) // first, or a new connection could carry the results of the cancelled jobs
	w.disconnect()
	w.end()
}

// startWorker starts a worker with default settings.
func (x *throttledQueue) startWorker(handlers int, job func(context.Context)) *throttledWorker {
	life, end := context.WithCancel(x.t.Context())
	w := &throttledWorker{x: x, end: end}
	host := x.b.Network.NewHost()
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if w.killed.Load() {
			return nil, net.ErrClosed
		}
		conn, err := x.b.Network.dialFrom(ctx, host, "tcp", address)
		if err == nil {
			x.mu.Lock()
			defer x.mu.Unlock()
			w.conns = append(w.conns, conn)
		}
		return conn, err
	}
	consumer := must(x.ConnectFrom(host, client.WithTCPConn(dial)).Queue("s").Consume(x.t.Context(), "g"))(x.t)
	var handling sync.WaitGroup
	x.t.Cleanup(handling.Wait)
	handling.Go(func() {
		_ = consumer.Handle(life, handlers, func(ctx context.Context, m *client.Message) error {
			defer x.noteStart(string(m.Key))()
			job(ctx)
			return ctx.Err()
		})
	})
	return w
}

func (x *throttledQueue) startWorkers(n, handlers int, job func(context.Context)) {
	for range n {
		x.startWorker(handlers, job)
	}
}

func lasting(d time.Duration) func(context.Context) {
	return func(ctx context.Context) { wait.Sleep(ctx, d) }
}

func (x *throttledQueue) noteStart(key string) (noteEnd func()) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.starts = append(x.starts, time.Now())
	for _, k := range []string{"", key} {
		x.running[k]++
		x.peak[k] = max(x.peak[k], x.running[k])
	}
	return func() {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.running[""]--
		x.running[key]--
		x.done++
	}
}

// counts returns how many jobs have started, and how many have ended.
func (x *throttledQueue) counts() (started, done int) {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.starts), x.done
}

// startsWithin waits, and returns the number of jobs that have started meanwhile.
func (x *throttledQueue) startsWithin(d time.Duration) int {
	before, _ := x.counts()
	time.Sleep(d)
	after, _ := x.counts()
	return after - before
}

// wantPeak checks the most jobs that have run at once, of a key or, if that is empty, of all.
func (x *throttledQueue) wantPeak(key string, want int) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	if got := x.peak[key]; got != want {
		x.t.Errorf("%d jobs ran at once, want %d", got, want)
	}
}

// wantRate checks Q26 for every window, with so many bursts. A start may be a round trip later than its delivery.
func (x *throttledQueue) wantRate(perSecond, bursts int) {
	x.t.Helper()
	x.mu.Lock()
	defer x.mu.Unlock()
	const slack = 10*time.Millisecond + 5*time.Millisecond
	for i, from := range x.starts {
		for j, to := range slices.All(x.starts[i:]) {
			if most := bursts*x.shards + int((to.Sub(from)+slack).Seconds()*float64(perSecond)); j+1 > most {
				x.t.Errorf("%d jobs started in %v, want at most %d", j+1, to.Sub(from), most)
				return
			}
		}
	}
}

// crashLeader kills the leader of shard 0, and waits until the shard has a new one.
func (x *throttledQueue) crashLeader() {
	if x.cluster == nil {
		x.PowerCut(nil)
		x.Boot()
		return
	}
	generation := x.cluster.shard().Generation
	x.cluster.leader().Kill()
	x.cluster.awaitLeaderAfter(generation)
}
