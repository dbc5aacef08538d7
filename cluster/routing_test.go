// SPDX-License-Identifier: Apache-2.0

package cluster_test

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/cluster"
	"margay.dev/cluster/local"
	"margay.dev/wire/control"
	"margay.dev/wire/session/sessiontest"
)

// One client, given a single seed, uses every kind of operation on shards spread over three brokers.
// Its readers are idle whenever a broker fails, and the seed fails first.
func TestClientFollowsLeaders(t *testing.T) {
	c := cluster.Start(t, cluster.Config{Settings: []string{"session.idle=10m"}}) // timeouts cannot help
	const shards, keys = 6, 30
	for name, preset := range map[string]string{
		"s": control.PresetStream, "wills": control.PresetStream, "c": control.PresetCache, "q": control.PresetQueue,
	} {
		c.Create(preset, control.LogSpec{Name: name, Shards: new(shards)})
		c.Await(name, local.Online)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	cc := c.Context()
	conn, err := client.Connect(ctx, sessiontest.URL(cc.Addresses[0]), client.WithContext(cc))
	check(err)
	defer conn.Close()
	pub, cache, queue := conn.Publisher("s"), conn.Cache("c"), conn.Queue("q")
	live, err := conn.Subscribe(ctx, "s")
	check(err)
	durable, err := conn.Subscribe(ctx, "s", client.Durable("d"))
	check(err)
	mirror, err := cache.Mirror(ctx)
	check(err)
	consumer, err := queue.Consume(ctx, "g")
	check(err)
	returned := make(chan struct{}, 10*keys)
	for i := range keys {
		_, err := conn.LastRecord(ctx, "wills", client.Record{Key: []byte{byte(i)}}, time.Minute,
			client.OnReturn(func() { returned <- struct{}{} }))
		check(err)
	}

	total := uint64(0)
	round := func(name string) {
		start := time.Now()
		for i := range keys {
			rec := client.Record{Key: []byte(strconv.Itoa(i)), Value: []byte(name)}
			pub.PublishAsync(ctx, rec)
			queue.PushAsync(ctx, rec)
			cache.PutAsync(ctx, string(rec.Key), rec.Value)
		}
		total += keys
		check(errors.Join(pub.Flush(ctx), queue.Flush(ctx), cache.Flush(ctx)))
		acked := time.Since(start)
		for _, s := range []*client.Subscription{live, durable} {
			seen := map[string]bool{}
			for rec, err := range s.Records(ctx) {
				check(err)
				if string(rec.Value) != name || seen[string(rec.Key)] || rec.Gap != nil {
					t.Fatalf("%s: unexpected record %+v", name, rec)
				}
				if seen[string(rec.Key)] = true; len(seen) == keys {
					break
				}
			}
		}
		check(durable.Commit(ctx))
		for i := range keys {
			e, err := cache.Get(ctx, strconv.Itoa(i))
			check(err)
			check(mirror.WaitFor(ctx, e.Key, e.Version))
			if copied, _ := mirror.Get(e.Key); string(e.Value) != name || string(copied.Value) != name {
				t.Fatalf("%s: key %d is %q, mirrored as %q", name, i, e.Value, copied.Value)
			}
		}
		done := map[string]bool{}
		for m, err := range consumer.Messages(ctx) {
			check(err)
			if m.Ack(ctx) == nil {
				done[string(m.Key)] = true
			}
			if len(done) == keys {
				break
			}
		}
		cursors, err := conn.Cursors(ctx, "s")
		check(err)
		committed := uint64(0)
		for _, cursor := range cursors {
			committed += cursor.Offset
		}
		group, err := queue.Group("g").Info(ctx)
		check(err)
		count, err := cache.Count(ctx)
		check(err)
		if committed != total || group.Totals.Acked != total || count != keys {
			t.Fatalf("%s: %d committed and %d acked of %d; %d keys", name, committed, group.Totals.Acked, total, count)
		}
		t.Logf("%s: written after %v, read after %v", name, acked, time.Since(start))
	}

	round("healthy")
	c.Kill("b1")
	round("killed")
	select {
	case <-returned:
	case <-ctx.Done():
		t.Fatal("no last will was registered with a new leader")
	}
	c.Start("b1")
	for _, name := range []string{"s", "c", "q", "wills"} {
		c.Await(name, local.Online)
	}
	c.Freeze("b2")
	round("frozen")
	c.Resume("b2")
	round("resumed")
	if !testing.Short() {
		c.Partition("b3", "b1", "b2", "cp1") // the client still reaches it
		round("partitioned")
		c.Heal()
	}
	c.Kill("cp1")
	round("no control plane")

	durable.Close()
	check(conn.DeleteCursor(ctx, "s", "d"))
	if err := conn.DeleteCursor(ctx, "s", "d"); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("second DeleteCursor = %v", err)
	}
	if trimmed, err := conn.Trim(ctx, "s", client.TrimBeforeTime(time.Now())); err != nil || len(trimmed) != shards {
		t.Errorf("Trim = %v, %v", trimmed, err)
	}
	wills, err := conn.Subscribe(ctx, "wills", client.FromEarliest(), client.UntilMark())
	check(err)
	for rec, err := range wills.Records(ctx) {
		t.Errorf("the last will of a live client was published: %+v, %v", rec, err)
	}
}

// A worker uses its whole concurrency even if one broker has all the messages, and then holds no
// messages from the other brokers.
func TestInFlightLimitSpansBrokers(t *testing.T) {
	c := cluster.Start(t, cluster.Config{})
	c.Create(control.PresetQueue, control.LogSpec{Name: "q", Shards: new(3)})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	q := c.Connect().Queue("q")
	if err := q.Group("g").Ensure(ctx, client.GroupConfig{AckWait: time.Hour}); err != nil {
		t.Fatal(err)
	}
	pushAndTake := func(n int, key func(int) []byte, opts ...client.ConsumeOption) {
		for i := range n {
			q.PushAsync(ctx, client.Record{Key: key(i), Value: []byte("job")})
		}
		flushed := q.Flush(ctx)
		g, err := q.Consume(ctx, "g", opts...)
		if err := errors.Join(flushed, err); err != nil {
			t.Fatal(err)
		}
		for _, err := range g.Messages(ctx) {
			if err != nil {
				t.Fatalf("after %d of %d messages: %v", g.InFlight(), n, err)
			}
			if g.InFlight() == n {
				break
			}
		}
	}
	pushAndTake(4, func(int) []byte { return []byte("hot") }, client.MaxInFlight(4), client.Concurrency(4))
	pushAndTake(30, func(i int) []byte { return []byte{byte(i)} })
}
