// SPDX-License-Identifier: Apache-2.0

package client_test

import (
	"context"
	"sync"
	"testing"

	"margay.dev/client"
	"margay.dev/client/internal/fakebroker"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
)

// work counts the calls of a handler, each of which waits to be released.
type work struct {
	mu      sync.Mutex
	calls   map[string]int
	failed  error
	begun   chan *client.Message
	release chan struct{}
}

func newWork() *work {
	return &work{calls: map[string]int{}, begun: make(chan *client.Message, 100), release: make(chan struct{})}
}

func (w *work) handle(ctx context.Context, m *client.Message) error {
	w.mu.Lock()
	w.calls[string(m.Value)]++
	w.mu.Unlock()
	w.begun <- m
	select {
	case <-w.release:
		return nil
	case <-ctx.Done():
		w.mu.Lock()
		defer w.mu.Unlock()
		w.failed = context.Cause(ctx)
		return w.failed
	}
}

func (w *work) once(t *testing.T, values ...string) {
	t.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, v := range values {
		if w.calls[v] != 1 {
			t.Errorf("%s was handled %d times, want once", v, w.calls[v])
		}
	}
	if w.failed != nil {
		t.Errorf("a handler was cancelled: %v", w.failed)
	}
}

// A restarted broker has no claims and redelivers the messages in progress. The client recognizes
// each as the same message and settles the new claim.
func TestMessageInProgressSurvivesARestart(t *testing.T) {
	for name, end := range map[string]func(b *fakebroker.Broker){
		"restart":    func(b *fakebroker.Broker) { b.Stop(); b.Start() },
		"shard":      func(b *fakebroker.Broker) { b.EndShard(0, code.Opening) },
		"connection": func(b *fakebroker.Broker) { b.KillConnections() },
	} {
		t.Run(name, func(t *testing.T) {
			b, l, q := queued(t, 1)
			b.Feed(l, 0, "a", "b", "c")
			g := consume(t, q)
			w := newWork()
			stop := handling(t, g, 2, w.handle)
			first, second := <-w.begun, <-w.begun
			fences := []client.Fence{first.Fence(), second.Fence()}
			end(b)
			await.True(t, "the new claims to be adopted", func() bool {
				return first.Fence() != fences[0] && second.Fence() != fences[1]
			})
			close(w.release)
			gs := b.Group(l, "workers").Shards[0]
			await.True(t, "all to be settled", func() bool { n, _ := settledIn(b, gs); return n == 3 })
			_ = stop()
			w.once(t, "a", "b", "c")
		})
	}
}

// If an operator resets the group, a message in progress is processed again.
func TestMessageInProgressIsReprocessedAfterAReset(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a")
	g := consume(t, q)
	w := newWork()
	stop := handling(t, g, 2, w.handle)
	<-w.begun
	gs := b.Group(l, "workers").Shards[0]
	b.Change(func() { gs.Resets++ })
	b.EndShard(0, code.Opening)
	<-w.begun
	close(w.release)
	_ = stop()
}

// Drain releases the waiting messages but not those in progress.
func TestDrainKeepsAdoptedMessages(t *testing.T) {
	b, l, q := queued(t, 1)
	b.Feed(l, 0, "a", "b", "c")
	g := consume(t, q)
	w := newWork()
	stop := handling(t, g, 1, w.handle)
	<-w.begun
	joins := len(b.Consumes())
	b.EndShard(0, code.Opening)
	await.True(t, "the shard to be joined again", func() bool { return len(b.Consumes()) > joins })
	await.True(t, "the redeliveries", func() bool {
		info, err := q.Group("workers").Info(within(t))
		return err == nil && info.InFlight == 3
	})
	drained := make(chan error, 1)
	go func() { drained <- g.Drain(within(t)) }()
	gs := b.Group(l, "workers").Shards[0]
	await.True(t, "the waiting messages to be released", func() bool { return len(b.Settles()) > 0 })
	close(w.release)
	if err := <-drained; err != nil {
		t.Fatal(err)
	}
	_ = stop()
	if n, _ := settledIn(b, gs); n != 1 {
		t.Fatalf("%d are settled", n)
	}
	w.once(t, "a")
}
