// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/node"
	"margay.dev/wire/control"
)

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// soon returns a context that ends after a few seconds of simulated time.
func soon(t *testing.T) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	t.Cleanup(cancel)
	return ctx
}

func firstRecord(ctx context.Context, s *client.Subscription) (client.Record, error) {
	for rec, err := range s.Records(ctx) {
		return rec, err
	}
	return client.Record{}, errors.New("the subscription ended")
}

func TestUnreadSubscriptionDoesNotBlockAnother(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "a"})
		n.Create(control.StreamSpec{Name: "b"})
		c := n.Connect()
		must(c.Subscribe(t.Context(), "a"))(t)
		read := must(c.Subscribe(t.Context(), "b"))(t)
		p := c.Publisher("a")
		for range 200 {
			must(p.Publish(t.Context(), client.Record{Value: make([]byte, 100_000)}))(t)
			time.Sleep(100 * time.Millisecond) // a burst would make QUIC widen its windows
		}
		time.Sleep(5 * time.Second) // the unread lanes fill up
		must(c.Publisher("b").Publish(t.Context(), client.Record{Value: []byte("x")}))(t)
		must(firstRecord(soon(t), read))(t)
	})
}

// After session.write_timeout, 30 s by default, the broker closes the lane. The subscription then
// resumes from the log, whatever its overflow policy.
func TestSubscriptionStalledPastTheWriteTimeoutReadsFromTheLog(t *testing.T) {
	for name, policy := range map[string]client.Policy{
		"drop new":   client.PolicyDropNew,
		"drop old":   client.PolicyDropOld,
		"disconnect": client.PolicyDisconnect,
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				const records = 100 // more than the queue and the transport hold
				n := b.Start()
				n.Create(control.StreamSpec{Name: "s"})
				s := must(n.Connect().Subscribe(t.Context(), "s",
					client.Overflow(policy), client.QueueLimits(64, 1<<20), client.ReceiveBuffer(32<<10)))(t)
				defer s.Close()
				p := n.Connect().Publisher("s")
				for range records {
					publish(t, p, client.Record{Value: make([]byte, 100_000)})
					time.Sleep(100 * time.Millisecond) // a burst would make QUIC widen its windows
				}
				time.Sleep(2 * time.Minute)
				for i, rec := range take(t, s, records) {
					if rec.Offset != uint64(i) || rec.Gap != nil {
						t.Fatalf("record %d has offset %d and gap %v", i, rec.Offset, rec.Gap)
					}
				}
			})
		})
	}
}

func TestFullCacheRefusesPutsAndTakesDeletes(t *testing.T) {
	for name, tc := range map[string]struct {
		spec     control.CacheSpec
		keyBytes int64
		want     error
	}{
		"key memory":   {control.CacheSpec{Name: "c"}, 64 << 10, client.ErrTooMany},
		"memory cache": {control.CacheSpec{Name: "c", Storage: new(control.StorageMemory)}, 0, client.ErrStorageFull},
	} {
		t.Run(name, func(t *testing.T) {
			size := 100
			if tc.spec.Storage != nil {
				if testing.Short() {
					t.Skip("writes 64 MiB")
				}
				size = 100_000
			}
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n := b.Start(func(c *node.Config) { c.KeyBytes = tc.keyBytes })
				must(n.API().CreateCache(t.Context(), "default", "default", tc.spec))(t)
				k := n.Connect().Cache("c")
				key, value := func(i int) string { return fmt.Sprintf("%01000d", i) }, make([]byte, size)
				var err error
				for i := 0; err == nil && i < 2000; i++ {
					_, err = k.Put(soon(t), key(i), value)
				}
				if !errors.Is(err, tc.want) || errors.Is(err, client.ErrTimeout) {
					t.Fatalf("Put = %v, want %v", err, tc.want)
				}
				for i := range 20 {
					k.PutAsync(t.Context(), key(5000+i), nil)
				}
				must(k.Delete(soon(t), key(0)))(t)
				must(k.DeleteAll(soon(t)))(t)
				eventually(t, "puts to resume", func() bool {
					_, err := k.Put(soon(t), "new", value)
					return err == nil
				})
			})
		})
	}
}

func TestSubscriptionLimitIsReportedPromptly(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(func(c *node.Config) { c.Limits.Subscriptions = 1 })
		n.Create(control.StreamSpec{Name: "a"})
		n.Create(control.StreamSpec{Name: "b"})
		c := n.Connect()
		type closer interface{ Close() }
		for name, open := range map[string]func(log string) (closer, error){
			"Subscribe": func(log string) (closer, error) { return c.Subscribe(soon(t), log) },
			"Watch":     func(log string) (closer, error) { return c.Cache(log).Watch(soon(t)) },
			"Consume":   func(log string) (closer, error) { return c.Queue(log).Consume(soon(t), "g") },
		} {
			first := must(open("a"))(t)
			if _, err := open("b"); !errors.Is(err, client.ErrTooMany) || errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s at the limit: %v", name, err)
			}
			first.Close()
			must(open("b"))(t).Close()
		}
	})
}

func TestPublishTimeoutWrapsLastRefusal(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		p := n.Connect().Publisher("s")
		n.Disk().SetCapacity(4 << 10)
		defer n.Disk().SetCapacity(0)
		_, err := p.Publish(soon(t), client.Record{Value: make([]byte, 64<<10)})
		if !errors.Is(err, client.ErrStorageFull) || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Publish = %v", err)
		}
	})
}

func TestDrainReturnsAtItsDeadline(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		c := n.Connect()
		q := c.Queue("s")
		durable := must(c.Subscribe(t.Context(), "s", client.Durable("d")))(t)
		g := must(q.Consume(t.Context(), "g"))(t)
		for range 2 {
			must(q.Push(t.Context(), client.Record{Value: []byte("x")}))(t)
			must(firstRecord(soon(t), durable))(t)
		}
		for m, err := range g.Messages(soon(t)) {
			must(m, err)(t)
			break
		}
		n.Kill()
		q.PushAsync(t.Context(), client.Record{Value: make([]byte, 2<<20)})
		start := time.Now()
		if err := c.Drain(soon(t)); err == nil || time.Since(start) > 5500*time.Millisecond {
			t.Errorf("Drain with a 5 s deadline = %v after %v", err, time.Since(start))
		}
	})
}

func TestIdleSettingHolds(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start(func(c *node.Config) { c.Session.Idle = time.Minute })
		n.Create(control.StreamSpec{Name: "s"})
		wills := must(n.Connect().Subscribe(t.Context(), "s"))(t)
		host := b.Network.NewHost()
		must(n.ConnectFrom(host).LastRecord(t.Context(), "s", client.Record{Value: []byte("gone")}, 0))(t)
		b.Network.CutOff(host)
		start := time.Now()
		must(firstRecord(t.Context(), wills))(t)
		if d := time.Since(start); d < 55*time.Second || d > 70*time.Second {
			t.Errorf("the connection ended after %v, want a minute", d)
		}
	})
}

func TestRecreatedLogIsFoundByName(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		ctx, c := t.Context(), n.Connect()
		k, q := c.Cache("s"), c.Queue("s")
		errOf := func(_ any, err error) error { return err }
		n.Create(control.StreamSpec{Name: "s"})
		for name, op := range map[string]func() error{
			"Get":          func() error { return errOf(k.Get(ctx, "k")) },
			"GetMany":      func() error { return errOf(k.GetMany(ctx, "k")) },
			"Count":        func() error { return errOf(k.Count(ctx)) },
			"DeletePrefix": func() error { return errOf(k.DeletePrefix(ctx, "k")) },
			"Put":          func() error { return errOf(k.Put(ctx, "k", nil)) },
			"Touch":        func() error { return errOf(k.Touch(ctx, "k", time.Hour)) },
			"Watch":        func() error { return errOf(k.Watch(ctx)) },
			"Push":         func() error { return errOf(q.Push(ctx, client.Record{})) },
			"PutAsync":     func() error { return errOf(k.PutAsync(ctx, "k", nil).Wait(ctx)) },
			"PushBatch":    func() error { return errOf(q.PushBatch(ctx, client.Record{}, client.Record{})) },
			"Peek":         func() error { return errOf(q.Peek(ctx, 1)) },
			"Groups":       func() error { return errOf(q.Groups(ctx)) },
			"Consume":      func() error { return errOf(q.Consume(ctx, "g")) },
		} {
			for range 2 { // the first round caches the log
				if err := n.API().DeleteStream(ctx, "default", "default", "s", 0); err != nil {
					t.Fatal(err)
				}
				n.Create(control.StreamSpec{Name: "s"})
				must(c.Publisher("s").Publish(ctx, client.Record{Key: []byte("k"), Value: []byte("v")}))(t)
				if err := op(); err != nil {
					t.Errorf("%s: %v", name, err)
				}
			}
		}
	})
}

func TestRecordsExpireWhileTheyWait(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		n.Create(control.StreamSpec{Name: "s"})
		ctx, c := t.Context(), n.Connect()
		s := must(c.Subscribe(ctx, "s", client.ReceiveBuffer(1)))(t)
		g := must(c.Queue("s").Consume(ctx, "g"))(t)
		// The large record blocks the lane: the first record waits in the client, the third in the broker.
		p, brief := c.Publisher("s"), client.Record{Value: []byte("brief"), TTL: 5 * time.Second}
		for _, rec := range []client.Record{brief, {Value: make([]byte, 3<<20)}, brief, {Value: []byte("last")}} {
			must(p.Publish(ctx, rec))(t)
		}
		time.Sleep(10 * time.Second)
		for _, want := range []uint64{1, 3} {
			if rec := must(firstRecord(soon(t), s))(t); rec.Offset != want || rec.Gap != nil {
				t.Errorf("got offset %d with gap %v, want %d", rec.Offset, rec.Gap, want)
			}
		}
		for m, err := range g.Messages(soon(t)) {
			if must(m, err)(t).Offset != 1 {
				t.Errorf("the consumer got offset %d first, want 1", m.Offset)
			}
			break
		}
		if found := must(c.Queue("s").Peek(ctx, 10))(t); len(found) != 2 {
			t.Errorf("Peek returned %d records, want 2", len(found))
		}
	})
}

func TestDefaultTTLChangeReachesClient(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		must(n.API().CreateCache(ctx, "default", "default", control.CacheSpec{Name: "c"}))(t)
		k := n.Connect().Cache("c")
		must(k.Put(ctx, "before", nil))(t)
		must(n.API().Logs(control.PresetCache).Update(ctx, "default", "default", "c", 0, control.LogPatch{TTL: new(control.Duration(time.Hour))}))(t)
		time.Sleep(2 * time.Second)
		must(k.Put(ctx, "after", nil))(t)
		if e := must(k.Get(ctx, "after"))(t); e.Expires.Sub(e.AppendTime) != time.Hour {
			t.Errorf("stored at %v, expires at %v", e.AppendTime, e.Expires)
		}
	})
}

func TestAsyncWritesFollowARecreatedLog(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n := b.Start()
		ctx, c := t.Context(), n.Connect()
		p := c.Publisher("s")
		for round, shards := range []int{2, 2, 3, 1} {
			n.Create(control.StreamSpec{Name: "s", Shards: &shards})
			var futures []client.Future
			for i := range 200 {
				rec := client.Record{Key: []byte{byte(i % 8)}, Value: []byte{byte(i)}}
				if i%50 == 0 {
					rec.DedupID = string(rec.Value)
				}
				futures = append(futures, p.PublishAsync(ctx, rec))
				if round < 3 {
					time.Sleep(200 * time.Microsecond)
				}
			}
			finish := p.Flush
			if round == 3 { // before the first refusal has arrived
				finish = p.Close
			}
			must(0, finish(ctx))(t)
			var seen [8]int
			for rec, err := range must(c.Subscribe(ctx, "s", client.FromEarliest(), client.UntilMark()))(t).Records(ctx) {
				i := int(must(rec, err)(t).Value[0])
				if ack := must(futures[i].Wait(ctx))(t); ack.Shard != rec.Shard || ack.Offset != rec.Offset || i/8 != seen[i%8] {
					t.Fatalf("record %d is number %d of its key, at %d/%d, with ack %+v", i, seen[i%8], rec.Shard, rec.Offset, ack)
				}
				seen[i%8]++
			}
			if seen != [8]int{25, 25, 25, 25, 25, 25, 25, 25} {
				t.Fatalf("records per key: %v", seen)
			}
			must(0, n.API().DeleteStream(ctx, "default", "default", "s", 0))(t)
		}
	})
}

func TestMirrorExpiresKeysByTheBrokerClock(t *testing.T) {
	for _, skew := range []time.Duration{-5 * time.Minute, 5 * time.Minute} {
		Run(t, 1, func(t *testing.T, b *Bubble) {
			n := b.Start(func(c *node.Config) { c.Wall = func() time.Time { return time.Now().Add(skew) } })
			n.Create(control.StreamSpec{Name: "s"}) // a stream sends no expiry events
			ctx, k := t.Context(), n.Connect().Cache("s")
			must(k.Put(ctx, "snapshot", nil, client.TTL(10*time.Second)))(t)
			time.Sleep(4 * time.Second)
			m := must(k.Mirror(ctx))(t)
			must(k.Put(ctx, "live", nil, client.TTL(6*time.Second)))(t)
			for _, want := range []bool{true, false} {
				time.Sleep(4 * time.Second)
				for _, key := range []string{"snapshot", "live"} {
					if _, found := m.Get(key); found != want {
						t.Errorf("skew %v: key %s found: %t, want %t", skew, key, found, want)
					}
				}
			}
		})
	}
}
