// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The worker dies on message 11 before its acks for the preceding messages have left the process.
func TestOnlyPoisonMessageIsDeadLettered(t *testing.T) {
	skipOverTLS(t)
	// Unless the ack wait is long, the claims time out before the broker detects the crash.
	for shards, ackWait := range map[int]time.Duration{1: 0, 2: 2 * time.Second, 3: time.Hour} {
		run(t, &control.QueueSpec{Shards: &shards}, client.GroupConfig{MaxAttempts: 3, AckWait: ackWait}, func(t *testing.T, w *world) {
			w.push(numbers(1, 20)...)
			for crashes := 0; w.crashOn("11"); crashes++ {
				if crashes > 40 {
					t.Fatalf("%d shards: the worker keeps crashing: %+v", shards, w.info())
				}
			}
			if dead, i := w.dead(), w.info(); len(dead) != 1 || string(dead[0].Value) != "11" || i.Ready+i.InFlight != 0 {
				t.Fatalf("%d shards: %d dead letters, want only message 11: %+v", shards, len(dead), i)
			}
		})
	}
}

// crashOn runs a worker that acks in bursts, and reports whether it died on the poison message.
func (w *world) crashOn(poison string) bool {
	k := w.consume("worker")
	defer k.c.Close()
	for m := k.take(soon); m != nil; m = k.take(soon) {
		var done []*client.Message
		for ; m != nil; m = k.take(20 * time.Millisecond) {
			if string(m.Value) == poison {
				time.Sleep(20 * time.Millisecond)
				w.b.Network.CutOff(k.host)
				time.Sleep(40 * time.Second)
				return true
			}
			done = append(done, m)
		}
		w.ack(done...)
	}
	return false
}

func TestDurationsHoldAfterClockIsCorrected(t *testing.T) {
	trio.Skip(t, "expects the named status checks of a single node")
	var ahead atomic.Int64
	wrongClock := func(c *node.Config) {
		c.Wall = func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
	}
	cfg := client.GroupConfig{AckWait: 2 * time.Second, Backoff: []time.Duration{100 * time.Millisecond}}
	run(t, &control.QueueSpec{MaxAge: new(control.Duration(time.Minute))}, cfg, func(t *testing.T, w *world) {
		w.push("before")
		ahead.Store(int64(2 * time.Hour))
		w.push("ahead")
		ahead.Store(0)
		for range 2 { // before and after a restart
			w.pushRecord(client.Record{Value: []byte("expires")}, client.TTL(time.Second))
			time.Sleep(2 * time.Second)
			k := w.consume("a")
			for _, body := range k.rest(soon) {
				if body == "expires" {
					t.Error("an expired message was delivered")
				}
			}
			// The lower bound counts from a request, because its response may be lost and resent.
			after := func(what string, d time.Duration, requested time.Time) *client.Message {
				m := k.take(d*12/10 + slack(soon))
				if m == nil {
					t.Fatalf("the %s of %v has not ended", what, d)
				}
				if took := time.Since(requested); took < d*8/10 {
					t.Fatalf("the %s of %v ended after %v", what, d, took)
				}
				return m
			}
			pushed := time.Now()
			w.pushRecord(client.Record{Value: []byte("job")}, client.Delay(5*time.Second))
			job := after("delay", 5*time.Second, pushed)
			nacked := time.Now()
			w.nack(job, 0)
			after("backoff", 100*time.Millisecond, nacked)
			w.ack(after("ack wait", 2*time.Second, nacked.Add(100*time.Millisecond)))
			k.Close()
			w.push("ages out")
			w.eventually("retention", func() bool { return w.info().Ready == 0 })
			wantFailedCheck(t, w.n.API(), "clock")
			w.restart()
		}
	}, wrongClock)
}

func wantFailedCheck(t *testing.T, api *control.Client, name string) {
	t.Helper()
	s, err := api.Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range s.Checks {
		if c.Name == name && !c.OK && s.Verdict == control.Degraded {
			return
		}
	}
	t.Errorf("status is %s with checks %+v, want %s to fail", s.Verdict, s.Checks, name)
}

func TestExpiryOnIdleQueueWithoutGroups(t *testing.T) {
	run(t, &control.QueueSpec{SegmentBytes: new(int64(64 << 10))}, client.GroupConfig{}, func(t *testing.T, w *world) {
		w.must(w.g.Delete(t.Context()))
		for range 10 {
			w.pushRecord(client.Record{Value: make([]byte, 20<<10)}, client.TTL(20*time.Second))
		}
		time.Sleep(90 * time.Second)
		offsets, err := w.c.Offsets(t.Context(), "q")
		w.must(err)
		if offsets[0].Earliest < 7 {
			t.Errorf("the log starts at %d, want only the newest segment kept", offsets[0].Earliest)
		}
		for m, err := range w.q.Find(t.Context()) {
			w.must(err)
			t.Errorf("Find returned the expired message %v", m.Offset)
		}
	})
}

func TestDamageIsReportedToTheConsumer(t *testing.T) {
	trio.Skip(t, "an intact replica serves the shard")
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", SegmentBytes: new(int64(64 << 10))})
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	w := &world{t: t, q: n.Connect().Queue("q")}
	for i := range 20 {
		w.push(fmt.Sprintf("%10000d", i))
	}
	n.Stop()
	segments, _ := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", "*", "*.seg"))
	data, err := os.ReadFile(segments[1])
	w.must(err)
	data[len(data)/2] ^= 1
	w.must(os.WriteFile(segments[1], data, 0o600))
	n.StartAgain()

	g, err := n.Connect().Queue("q").Consume(ctx, "g")
	w.must(err)
	defer g.Close()
	handled := 0
	err = g.Handle(ctx, 1, func(context.Context, *client.Message) error { handled++; return nil })
	if !errors.Is(err, code.Quarantined) || handled < 6 {
		t.Errorf("after %d messages: %v; want the first segment's and then quarantined", handled, err)
	}
	api, err := control.NewClient(control.ClientConfig{Address: n.HTTP(), APIKey: n.Context().APIKey})
	w.must(err)
	defer api.Close()
	wantFailedCheck(t, api, "shards_sound")
}

func TestRunningConsumerEndsIfItsShardStaysClosed(t *testing.T) {
	trio.Skip(t, "an intact replica serves the shard")
	n := margaytest.Start(t)
	hostileQueue(t, n, control.QueueSpec{Name: "q", SegmentBytes: new(int64(64 << 10))})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	w := &world{t: t, q: n.Connect().Queue("q")}
	for i := range 20 {
		w.push(fmt.Sprintf("%10000d", i))
	}
	g, err := w.q.Consume(ctx, "g")
	w.must(err)
	defer g.Close()
	n.Stop()
	segments, _ := filepath.Glob(filepath.Join(n.Dir(), "shards", "*", "*", "*.seg"))
	data, err := os.ReadFile(segments[1])
	w.must(err)
	data[20] ^= 1 // in the header, so the shard does not open
	w.must(os.WriteFile(segments[1], data, 0o600))
	n.StartAgain()
	err = g.Handle(ctx, 1, func(context.Context, *client.Message) error { return nil })
	if !errors.Is(err, code.Quarantined) || ctx.Err() != nil {
		t.Errorf("the consumer ended with %v, want quarantined", err)
	}
}
