// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// Each read takes longer than client.DefaultRequestTimeout.
func TestLargeReadsTimeOutOnlyIfTheyStall(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		must(n.API().CreateCache(ctx, control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c", Shards: new(4)}))(t)
		value := make([]byte, 500<<10)
		must(rand.Read(value))(t)
		near := n.Connect().Cache("c")
		must(near.Put(ctx, "a", value))(t)
		must(near.Put(ctx, "b", value))(t)
		host := b.Network.NewHost()
		farClient := n.ConnectFrom(host)
		far := farClient.Cache("c")
		must(n.API().CreateQueue(ctx, control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q", Shards: new(1)}))(t)
		q := farClient.Queue("q")
		if err := q.Group("g").Ensure(ctx, client.GroupConfig{}); err != nil {
			t.Fatal(err)
		}
		job := must(q.Push(ctx, client.Record{Value: value}))(t)
		b.Network.LimitRate(host, 100_000)

		if e, err := far.Get(ctx, "a"); len(e.Value) != len(value) {
			t.Errorf("get: %v", err)
		}
		if e, err := far.Get(ctx, "a", client.AtLeast(1)); len(e.Value) != len(value) {
			t.Errorf("get of a version: %v", err)
		}
		if found, err := far.GetMany(ctx, "a", "b"); len(found) != 2 {
			t.Errorf("get many: %v", err)
		}
		if found, err := q.Group("g").Message(ctx, client.MessageID{Offset: job.Offset}); found == nil {
			t.Errorf("message: %v", err)
		}
		m := must(far.Mirror(ctx))(t)
		m.Close()
		if m.Len() != 2 {
			t.Errorf("mirrored %d keys", m.Len())
		}

		const untilStall = 45 * time.Second
		start := time.Now()
		time.AfterFunc(untilStall, func() { b.Network.CutOff(host) })
		_, err := far.Mirror(ctx)
		if late := time.Since(start) - untilStall; err == nil || late < 0 || late > client.DefaultRequestTimeout+time.Second {
			t.Errorf("the load ended %v after it had stalled: %v", late, err)
		}
	})
}

func TestFindReadsShardsAhead(t *testing.T) {
	const shards, messages, roundTrip = 32, 100, 150 * time.Millisecond
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		must(n.API().CreateQueue(ctx, control.DefaultTenant, control.DefaultNamespace, control.QueueSpec{Name: "q", Shards: new(shards)}))(t)
		q := n.Connect().Queue("q")
		for i := range messages {
			must(q.Push(ctx, client.Record{Key: []byte{byte(i)}, Value: []byte("v")}))(t)
		}
		b.Network.SetWeather(Weather{Delay: roundTrip / 2})
		start := time.Now()
		found := must(q.Peek(ctx, 2*messages))(t)
		if trips := int(time.Since(start) / roundTrip); trips > shards/2 || len(found) != messages {
			t.Fatalf("found %d messages in %d round trips", len(found), trips)
		}
		for i, m := range found[1:] {
			if before := found[i]; m.Shard < before.Shard || (m.Shard == before.Shard && m.Offset <= before.Offset) {
				t.Errorf("%s follows %s", m.ID(), before.ID())
			}
		}
	})
}

func TestOffsetsAndSequencesTakeFewRoundTrips(t *testing.T) {
	const shards, roundTrip = 70, 150 * time.Millisecond
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(), t.Context()
		n.Create(control.StreamSpec{Name: "s", Shards: new(shards)})
		c := n.Connect()
		p := c.Publisher("s", client.ProducerName("p"))
		ack := must(p.Publish(ctx, client.Record{Key: []byte("k"), Value: []byte("v")}, client.Sequence(7)))(t)
		b.Network.SetWeather(Weather{Delay: roundTrip / 2})
		start := time.Now()
		offsets, sequences := must(c.Offsets(ctx, "s"))(t), must(p.Sequences(ctx))(t)
		if trips := time.Since(start) / roundTrip; trips > 15 {
			t.Errorf("took %d round trips", trips)
		}
		for shard := range uint32(shards) {
			o, written := offsets[shard], shard == ack.Shard
			if o.Shard != shard || (o.Latest == 1) != written || (sequences[shard] == 7) != written {
				t.Errorf("shard %d: %+v, sequence %d", shard, o, sequences[shard])
			}
		}
	})
}

// slowReads receives up to 1 KiB after each pause.
type slowReads struct {
	net.Conn
	pause time.Duration
}

func (c slowReads) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p[:min(len(p), 1<<10)])
	time.Sleep(c.pause)
	return n, err
}

func TestRESTResponseTimesOutOnlyIfItStalls(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		const streams = 150
		n := b.Start()
		for i := range streams {
			n.Create(control.StreamSpec{Name: fmt.Sprint("s", i), Shards: new(1)})
		}
		list := func(pause time.Duration) error {
			c := must(control.NewClient(control.ClientConfig{
				Address: strings.Replace(n.Context().HTTP, "https", "http", 1), APIKey: n.Context().APIKey, AllowPlain: true, Timeout: 55 * time.Second,
				Dial: func(ctx context.Context, network, address string) (net.Conn, error) {
					conn, err := b.Network.Dial(ctx, network, address)
					return slowReads{conn, pause}, err
				},
			}))(t)
			defer time.Sleep(2 * pause) // for the connection's reader to end
			defer c.Close()
			_, err := c.Logs(control.PresetStream).List(t.Context(), control.DefaultTenant, control.DefaultNamespace, "", streams)
			return err
		}
		start := time.Now()
		if err := list(2 * time.Second); err != nil || time.Since(start) < 90*time.Second {
			t.Errorf("a listing that was to outlast the timeouts of both sides took %v: %v", time.Since(start), err)
		}
		if err := list(10 * time.Second); !errors.Is(err, code.Timeout) {
			t.Errorf("a trickle: %v", err)
		}
	})
}

// Each large response takes longer than client.DefaultRequestTimeout.
func TestRequestsBehindALargeResponseDoNotTimeOut(t *testing.T) {
	overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: 100_000}, func(t *testing.T, x *farNode) {
		ctx := t.Context()
		must(x.API().CreateCache(ctx, control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c", Shards: new(1)}))(t)
		near := x.Connect().Cache("c")
		must(near.Put(ctx, "large", noiseRecord(0, 500<<10).Value))(t)
		must(near.Put(ctx, "small", []byte("v")))(t)
		c := x.connect()
		far := c.Cache("c")
		var all sync.WaitGroup
		defer all.Wait()
		for name, get := range map[string]func(key string) error{
			"get": func(key string) error {
				_, err := far.Get(ctx, key)
				return err
			},
			"get many": func(key string) error {
				_, err := far.GetMany(ctx, key)
				return err
			},
		} {
			for _, key := range []string{"large", "small", "small"} { // the last get waits for the window
				all.Go(func() {
					if err := get(key); err != nil {
						t.Errorf("%s of %s: %v", name, key, err)
					}
				})
				time.Sleep(2 * time.Second)
			}
		}
		if _, err := c.Offsets(timeout(t, 20*time.Second), "c"); err != nil {
			t.Errorf("offsets: %v", err)
		}
	})
}

func TestLargeResponsesKeepNoStalledReadWaiting(t *testing.T) {
	overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: 400_000}, func(t *testing.T, x *farNode) {
		ctx := t.Context()
		must(x.API().CreateCache(ctx, control.DefaultTenant, control.DefaultNamespace, control.CacheSpec{Name: "c", Shards: new(1)}))(t)
		must(x.Connect().Cache("c").Put(ctx, "k", noiseRecord(0, 100<<10).Value))(t)
		far, ended := x.connect().Cache("c"), make(chan error, 1)
		go func() {
			_, err := far.Get(ctx, "k", client.AtLeast(100))
			ended <- err
		}()
		for start := time.Now(); len(ended) == 0; {
			must(far.GetMany(ctx, "k"))(t)
			if time.Since(start) > client.DefaultRequestTimeout+10*time.Second {
				t.Fatal("the read of a future version still waits")
			}
		}
		if err := <-ended; !errors.Is(err, client.ErrTimeout) {
			t.Errorf("the read of a future version ended with %v", err)
		}
	})
}

func TestImportDoesNotDelayAnotherShardsStallTimeout(t *testing.T) {
	const stall = 5 * time.Second
	overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: 400_000}, func(t *testing.T, x *farNode) {
		x.stream("bulk", 1)
		x.stream("stuck", 1)
		c := x.connect(client.WithStallTimeout(stall))
		bulk, stuck := c.Publisher("bulk"), c.Publisher("stuck")
		must(bulk.Publish(t.Context(), client.Record{}))(t)
		must(stuck.Publish(t.Context(), client.Record{}))(t)
		imported := bulk.PublishAsync(t.Context(), noiseRecord(0, 900<<10)) // 20 s
		resume := x.hang(t, &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}})
		start := time.Now()
		_, err := stuck.Publish(t.Context(), client.Record{})
		if took := time.Since(start); !errors.Is(err, client.ErrTimeout) || took > 2*stall {
			t.Errorf("the publish to the stalled shard ended after %v: %v", took, err)
		}
		resume()
		must(imported.Wait(t.Context()))(t)
	})
}
