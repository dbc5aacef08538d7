// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// recovery is how long clients may take to reconnect once the node is ready. An idle machine needs
// a fraction of it. It is less than the transport's idle timeout of 30 s.
const recovery = 25 * time.Second

// If a node is killed and restarts on its port, publishers and idle subscribers notice at once,
// without waiting for the idle timeout.
func TestRestartIsNoticedAtOnce(t *testing.T) {
	t.Parallel()
	publishers, idle := 50, 50
	if process.RaceDetector() { // handshakes would time out behind the publishers' load
		publishers, idle = 5, 10
	}
	p := process.Start(t, process.Config{})
	create(t, p, control.StreamSpec{Name: "busy", Shards: new(2)})
	create(t, p, control.StreamSpec{Name: "quiet"})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var life atomic.Int64 // counts restarts
	var all, served, heard sync.WaitGroup
	served.Add(publishers)
	for i := range publishers {
		pub := p.Connect().Publisher("busy")
		publish(t, pub, fmt.Sprint(i), "before")
		all.Go(func() { publishOn(ctx, pub, fmt.Sprint(i), &life, served.Done) })
	}
	heard.Add(idle)
	listeners := make([]*workload.Reader, idle)
	for i := range listeners {
		r := &workload.Reader{Name: fmt.Sprintf("idle-%d", i)}
		s, err := p.Connect().Subscribe(within(t), "quiet", client.FromEarliest(), client.OnStatus(r.OnStatus))
		if err != nil {
			t.Fatal(err)
		}
		listeners[i] = r
		all.Go(func() { listen(ctx, t, s, r, 2, heard.Done) })
	}
	announcer := p.Connect().Publisher("quiet")
	publish(t, announcer, "k", "before")
	await.True(t, "every subscriber to receive the record published before the restart", func() bool {
		for _, r := range listeners {
			if r.Count() < 1 {
				return false
			}
		}
		return true
	})

	p.Kill()
	killed := time.Now()
	p.Start()
	ready := time.Now()
	life.Add(1)
	publish(t, announcer, "k", "after")
	in(t, "every publisher to be served again", ready, &served)
	in(t, "every idle subscriber to receive a record", ready, &heard)
	if time.Since(killed) < recovery {
		for _, r := range listeners {
			for _, err := range idleTimeouts(r) {
				t.Errorf("%s detected the restart only by idle timeout: %v", r.Name, err)
			}
		}
	}
	cancel()
	all.Wait()
}

// in waits for the group, and checks that this takes less than recovery.
func in(t *testing.T, what string, since time.Time, all *sync.WaitGroup) {
	t.Helper()
	done := make(chan struct{})
	go func() { all.Wait(); close(done) }()
	select {
	case <-done:
		t.Logf("%s took %v", what, time.Since(since))
	case <-time.After(time.Until(since.Add(recovery))):
		t.Fatalf("waited %v for %s", recovery, what)
	}
}

// publishOn publishes records one at a time, and reports the first acknowledgement after a restart.
func publishOn(ctx context.Context, pub *client.Publisher, who string, life *atomic.Int64, served func()) {
	served = sync.OnceFunc(served)
	pace := time.NewTicker(200 * time.Millisecond) // paced, so that fifty publishers do not saturate the machine
	defer pace.Stop()
	for {
		before := life.Load()
		if _, err := pub.Publish(ctx, record(who, "v")); err == nil && before > 0 {
			served()
		}
		select {
		case <-pace.C:
		case <-ctx.Done():
			return
		}
	}
}

// listen reads until the test ends, and reports when it has the given number of records without a
// gap.
func listen(ctx context.Context, t *testing.T, s *client.Subscription, r *workload.Reader, records uint64, heard func()) {
	defer s.Close()
	for rec, err := range s.Records(ctx) {
		if err != nil {
			if ctx.Err() == nil {
				t.Errorf("%s: %v", r.Name, err)
			}
			return
		}
		if rec.Offset != r.Count() || rec.Gap != nil {
			t.Errorf("%s: offset %d, gap %+v, want offset %d", r.Name, rec.Offset, rec.Gap, r.Count())
		}
		r.Received()
		if rec.Offset+1 == records {
			heard()
		}
	}
}
