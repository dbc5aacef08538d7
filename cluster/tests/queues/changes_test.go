// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/trio"
	"margay.dev/wire/control"
)

// handle runs a handler until the test ends.
func (k *worker) handle(n int, fn func(context.Context, *client.Message) error) {
	var wg sync.WaitGroup
	wg.Go(func() { _ = k.Handle(k.w.t.Context(), n, fn) })
	k.w.t.Cleanup(wg.Wait)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func TestAckWaitChangeReachesConsumers(t *testing.T) {
	cfg := client.GroupConfig{MaxAttempts: 3, Backoff: []time.Duration{100 * time.Millisecond}}
	run(t, nil, cfg, func(t *testing.T, w *world) {
		var runs atomic.Uint64
		k := w.consume("handler", client.Concurrency(4))
		k.handle(4, func(context.Context, *client.Message) error {
			runs.Add(1)
			time.Sleep(2 * time.Second)
			return nil
		})
		// An extension that the slow link loses takes several round trips to arrive.
		shortest := 200*time.Millisecond + slack(600*time.Millisecond)
		for _, wait := range []time.Duration{time.Second, time.Hour, shortest} {
			w.pushN(6) // four running and two prefetched
			time.Sleep(100 * time.Millisecond)
			cfg.AckWait = wait
			w.must(w.g.Update(t.Context(), cfg))
			w.push("after")
			time.Sleep(15 * time.Second)
		}
		if runs.Load() != 21 || len(w.dead()) != 0 {
			t.Fatalf("21 jobs took %d runs: %+v", runs.Load(), w.info())
		}
		k.Close()

		// The new value also applies to a consumer that does not extend its claims.
		silent := w.consume("silent")
		for _, wait := range []time.Duration{time.Hour, time.Second} {
			cfg.AckWait = wait
			w.must(w.g.Update(t.Context(), cfg))
		}
		w.push("ignored")
		silent.next()
		if m := silent.take(2 * time.Second); m == nil || m.Attempt != 2 {
			t.Fatalf("got %+v, want the second attempt", m)
		}
	})
}

func TestGroupCommandsReachPrefetchedMessages(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*world) error
		want   []string
	}{
		"pause": {func(w *world) error { return w.g.Pause(w.t.Context()) }, numbers(2, 5)},
		"seek":  {func(w *world) error { return w.g.Seek(w.t.Context(), client.PlaceLatest()) }, nil},
		"purge": {func(w *world) error {
			_, err := w.c.Trim(w.t.Context(), "q", client.TrimBeforeOffset(0, 5))
			return err
		}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
				w.pushN(5)
				k := w.consume("a")
				w.ack(k.next())
				w.must(c.change(w))
				time.Sleep(100 * time.Millisecond)
				k.nothing(soon)
				w.must(w.g.Resume(t.Context()))
				for _, body := range c.want {
					w.is(k.next(), body, 1)
				}
				w.push("new")
				w.is(k.next(), "new", 1)
			})
		})
	}
}

func TestOrderingChangeAppliesToPrefetchedMessages(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		k := w.consume("a")
		for _, body := range numbers(1, 3) {
			w.pushRecord(client.Record{Key: []byte("k"), Value: []byte(body)})
		}
		w.must(w.g.Update(t.Context(), client.GroupConfig{OrderByKey: true}))
		time.Sleep(100 * time.Millisecond)
		for _, body := range numbers(1, 3) {
			m := k.next()
			w.is(m, body, 1)
			k.nothing(soon)
			w.ack(m)
		}
	})
}

func TestQueueUpdateKeepsClaims(t *testing.T) {
	run(t, nil, client.GroupConfig{OrderByKey: true}, func(t *testing.T, w *world) {
		var runs atomic.Uint64
		for i := range 3 {
			w.consume(fmt.Sprint(i)).handle(1, func(context.Context, *client.Message) error {
				runs.Add(1)
				time.Sleep(3 * time.Second)
				return nil
			})
		}
		for i := range 6 {
			w.pushRecord(client.Record{Key: fmt.Append(nil, i%3), Value: []byte("job")})
		}
		for _, patch := range []control.LogPatch{
			{MaxAge: new(control.Duration(30 * 24 * time.Hour))},
			{Fsync: new(control.FsyncInterval)},
			{Fsync: new(control.FsyncAlways), SegmentBytes: new(int64(1 << 20))},
		} {
			if trio.Enabled() {
				patch.Fsync = new(control.FsyncAlways) // the only replicated mode
			}
			time.Sleep(time.Second)
			_, err := w.n.API().Logs(control.PresetQueue).Update(t.Context(), control.DefaultTenant, control.DefaultNamespace, "q", 0, patch)
			w.must(err)
		}
		time.Sleep(time.Minute)
		if runs.Load() != 6 {
			t.Fatalf("6 jobs took %d runs", runs.Load())
		}
	})
}
