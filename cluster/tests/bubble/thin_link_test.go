// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

const thinRate = 2_000_000 // bits per second

// thinLoad is the content of a queue, and how long its handler takes.
type thinLoad struct {
	jobs, size, shards int
	ackWait, work      time.Duration
	maxAttempts        int
	maxInFlight        int // 0 for the default
}

// thinQueue is a queue with one client behind a thin link.
type thinQueue struct {
	thinLoad
	t         *testing.T
	network   *Network
	host      netip.Addr
	near, far *client.Queue

	mu       sync.Mutex
	attempts map[client.MessageID][]int // attempt number of each run
	finished chan struct{}              // closed once every job has begun
}

// onThinLink runs a scenario over each transport.
func onThinLink(t *testing.T, load thinLoad, scenario func(t *testing.T, x *thinQueue)) {
	t.Helper()
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := b.Start()
				x := &thinQueue{
					thinLoad: load, t: t, network: b.Network, host: b.Network.NewHost(),
					attempts: map[client.MessageID][]int{}, finished: make(chan struct{}),
				}
				spec := control.QueueSpec{Name: "q", Shards: new(max(load.shards, 1))}
				must(n.API().CreateQueue(t.Context(), control.DefaultTenant, control.DefaultNamespace, spec))(t)
				b.Network.LimitRate(x.host, thinRate)
				if transport == "tls" {
					n.OverTLS()
				}
				x.far = n.ConnectFrom(x.host, client.WithTCPConn(x.dial)).Queue("q")
				n.OverTLS() // which is cheaper to simulate
				x.near = n.Connect().Queue("q")
				must(0, x.near.Group("g").Ensure(soon(t), client.GroupConfig{AckWait: load.ackWait, MaxAttempts: load.maxAttempts}))(t)
				value := make([]byte, load.size)
				must(rand.Read(value))(t)
				for i := range load.jobs {
					must(x.near.Push(t.Context(), client.Record{Key: []byte{byte(i)}, Value: value}))(t)
				}
				scenario(t, x)
			})
		})
	}
}

// dial opens a TCP connection through the thin link. Like a broker's socket, it buffers up to 1 MiB.
func (x *thinQueue) dial(ctx context.Context, address string) (net.Conn, error) {
	broker, err := x.network.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	const segment = 8 << 10
	conn, relay := net.Pipe()
	buffer := make(chan []byte, 1<<20/segment)
	closed := make(chan struct{})
	x.network.running.Go(func() {
		_, _ = io.Copy(broker, relay)
		_ = broker.Close()
		close(closed)
	})
	x.network.running.Go(func() {
		defer close(buffer)
		for p := make([]byte, segment); ; {
			n, err := broker.Read(p)
			if err != nil {
				return
			}
			buffer <- slices.Clone(p[:n])
		}
	})
	x.network.running.Go(func() {
		for p := range buffer {
			select {
			case <-time.After(x.occupy(len(p))):
				_, _ = relay.Write(p)
			case <-closed:
			}
		}
		_ = relay.Close()
	})
	return conn, nil
}

func (x *thinQueue) occupy(bytes int) time.Duration {
	x.network.mu.Lock()
	defer x.network.mu.Unlock()
	return x.network.downlinks[x.host].occupy(bytes)
}

// startWorker handles jobs until the test ends.
func (x *thinQueue) startWorker(q *client.Queue) {
	handlers := 1
	if x.work > 0 {
		handlers = x.jobs
	}
	g := must(q.Consume(x.t.Context(), "g", client.Concurrency(handlers), client.MaxInFlight(cmp.Or(x.maxInFlight, client.DefaultMaxInFlight))))(x.t)
	x.network.running.Go(func() {
		_ = g.Handle(x.t.Context(), handlers, func(_ context.Context, m *client.Message) error {
			x.mu.Lock()
			x.attempts[m.ID()] = append(x.attempts[m.ID()], m.Attempt)
			if len(x.attempts) == x.jobs && len(x.attempts[m.ID()]) == 1 {
				close(x.finished)
			}
			x.mu.Unlock()
			time.Sleep(x.work)
			return nil
		})
	})
}

// wantEachOnce checks that every job runs once, in at most the given attempt. It returns the time until
// the last one began.
func (x *thinQueue) wantEachOnce(attempt int) time.Duration {
	x.t.Helper()
	start := time.Now()
	select {
	case <-x.finished:
	case <-time.After(10 * time.Minute):
	}
	took := time.Since(start)
	time.Sleep(time.Minute) // a job whose ack was refused is redelivered meanwhile
	x.mu.Lock()
	defer x.mu.Unlock()
	runs, highest := 0, 0
	for _, attempts := range x.attempts {
		runs += len(attempts)
		highest = max(highest, slices.Max(attempts))
	}
	if len(x.attempts) != x.jobs || runs != x.jobs || highest > attempt {
		x.t.Errorf("%d of %d jobs ran, %d times in all, up to attempt %d", len(x.attempts), x.jobs, runs, highest)
	}
	return took
}

func TestThinLinkRunsEachJobOnce(t *testing.T) {
	jobs := 300
	if testing.Short() {
		jobs = 50
	}
	for name, load := range map[string]thinLoad{
		"defaults":                     {jobs: jobs, size: 200 << 10},
		"shards":                       {jobs: 60, size: 50 << 10, shards: 4, ackWait: 2 * time.Second},
		"job outlasts the ack wait":    {jobs: 3, size: 900 << 10, ackWait: time.Second},
		"acks behind deliveries":       {jobs: 100, size: 20 << 10, ackWait: time.Second},
		"extensions behind deliveries": {jobs: 3, size: 900 << 10, ackWait: time.Second, work: 10 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			onThinLink(t, load, func(t *testing.T, x *thinQueue) {
				x.startWorker(x.far)
				used := float64(8*x.jobs*x.size) / x.wantEachOnce(1).Seconds() / thinRate
				t.Logf("%.0f%% of the link", 100*used)
				if used < 0.9 {
					t.Error("want at least 90% of the link")
				}
			})
		})
	}
}

// The link stops for several ack waits. Another worker gets the jobs meanwhile, and the first one does not
// run those that then arrive.
func TestThinLinkThatStallsLosesItsClaims(t *testing.T) {
	onThinLink(t, thinLoad{jobs: 12, size: 200 << 10, ackWait: 2 * time.Second}, func(t *testing.T, x *thinQueue) {
		x.startWorker(x.far)
		time.Sleep(1200 * time.Millisecond)
		x.occupy(8 * thinRate / 8)
		x.startWorker(x.near)
		if took := x.wantEachOnce(2); took > x.ackWait*3/2 {
			t.Errorf("the claims ended after %v, want about %v", took, x.ackWait)
		}
	})
}

func TestThinLinkLeavesJobsToAFasterWorker(t *testing.T) {
	onThinLink(t, thinLoad{jobs: 60, size: 200 << 10, ackWait: 4 * time.Second}, func(t *testing.T, x *thinQueue) {
		x.startWorker(x.far)
		time.Sleep(time.Second)
		x.startWorker(x.near)
		if took := x.wantEachOnce(1); took > 20*time.Second {
			t.Errorf("the jobs took %v; the thin link alone needs 50s", took)
		}
	})
}

// Q2: each start needs a response, which waits behind messages that take longer than the ack wait.
func TestThinLinkStartsLastAttempts(t *testing.T) {
	for name, load := range map[string]thinLoad{
		// With a handler for each message, no window of bytes holds the later ones back.
		"large": {jobs: 4, size: 300 << 10, ackWait: time.Second, work: time.Second, maxAttempts: 1, maxInFlight: 4},
		"small": {jobs: 60, size: 20 << 10, ackWait: time.Second, maxAttempts: 1},
	} {
		t.Run(name, func(t *testing.T) {
			onThinLink(t, load, func(_ *testing.T, x *thinQueue) {
				x.startWorker(x.far)
				if used := float64(8*x.jobs*x.size) / x.wantEachOnce(1).Seconds() / thinRate; used < 0.6 {
					x.t.Errorf("the jobs used %.0f%% of the link", 100*used)
				}
			})
		})
	}
}
