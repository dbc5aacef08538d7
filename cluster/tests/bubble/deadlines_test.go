// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/wire/control"
)

// stallable is a connection whose peer neither reads nor writes once frozen is set.
type stallable struct {
	freezable
	unread net.Conn // one end of a pipe that nothing reads
}

func (s stallable) Write(p []byte) (int, error) {
	if s.frozen.Load() {
		return s.unread.Write(p)
	}
	return s.Conn.Write(p)
}

func (s stallable) SetDeadline(t time.Time) error {
	return errors.Join(s.Conn.SetDeadline(t), s.unread.SetDeadline(t))
}

func (s stallable) SetWriteDeadline(t time.Time) error {
	return errors.Join(s.Conn.SetWriteDeadline(t), s.unread.SetWriteDeadline(t))
}

func (s stallable) Close() error { return errors.Join(s.Conn.Close(), s.unread.Close()) }

// onBothTransports runs a scenario with a client of a node that stops reading when freeze is called.
func onBothTransports(t *testing.T, scenario func(t *testing.T, n *Node, c *client.Client, freeze func())) {
	for _, transport := range []string{"quic", "tls"} {
		t.Run(transport, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				n, host := b.Start(), b.Network.NewHost()
				if transport == "tls" {
					n.OverTLS()
				}
				var frozen atomic.Bool
				dial := func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := b.Network.Dial(ctx, "tcp", address)
					if err != nil {
						return nil, err
					}
					unread, _ := net.Pipe()
					return stallable{freezable{conn, &frozen}, unread}, nil
				}
				c := n.ConnectFrom(host, client.WithTCPConn(dial), client.WithDeliveryTimeout(time.Second))
				scenario(t, n, c, func() {
					frozen.Store(true)
					b.Network.CutOff(host)
				})
			})
		})
	}
}

func TestDeliveryTimeoutHoldsWhileTheNodeDoesNotRead(t *testing.T) {
	for _, shards := range []int{1, 4} { // several shards share a lane
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			onBothTransports(t, func(t *testing.T, n *Node, c *client.Client, freeze func()) {
				n.Create(control.StreamSpec{Name: "s", Shards: new(shards)})
				// Without a bulk connection, the large batches below would wait for one, and block no write.
				must(c.Publisher("s").Publish(soon(t), client.Record{Value: make([]byte, 100<<10)}))(t)
				p, rec := c.Publisher("s"), client.Record{Value: make([]byte, 1000)}
				for range shards {
					must(p.Publish(soon(t), rec))(t)
				}
				freeze()
				// The second round arrives while the writes of the first are still blocked.
				for round := range 2 {
					futures := make([]client.Future, 8000)
					for i := range futures {
						futures[i] = p.PublishAsync(t.Context(), rec)
					}
					time.Sleep(time.Second + 10*time.Millisecond)
					for i, f := range futures {
						select {
						case <-f.Done():
						default:
							t.Fatalf("round %d: record %d has no result after the delivery timeout", round, i)
						}
					}
					_, err := futures[0].Wait(t.Context())
					if !errors.Is(err, client.ErrTimeout) || (round == 0 && client.AsError(err).Class != client.Unknown) {
						t.Errorf("round %d: the first record ended with %v", round, err)
					}
				}
			})
		})
	}
}

func TestDeliveryTimeoutCoversTheWaitForAnotherCallersLookup(t *testing.T) {
	onBothTransports(t, func(t *testing.T, _ *Node, c *client.Client, freeze func()) {
		freeze()
		p, start := c.Publisher("s"), time.Now()
		var callers sync.WaitGroup
		for range 5 {
			callers.Go(func() {
				_, err := p.Publish(t.Context(), keyRecord("k", "v"))
				if took := time.Since(start); err == nil || took > time.Second {
					t.Errorf("Publish = %v after %v", err, took)
				}
			})
		}
		callers.Wait()
	})
}

func TestCallsKeepTheirDeadlinesWhileTheNodeDoesNotRead(t *testing.T) {
	onBothTransports(t, func(t *testing.T, n *Node, c *client.Client, freeze func()) {
		ctx := t.Context()
		must(n.API().Logs(control.PresetCache).Create(ctx, "default", "default", control.LogSpec{Name: "k"}))(t)
		must(n.API().Logs(control.PresetQueue).Create(ctx, "default", "default", control.LogSpec{Name: "q"}))(t)
		cache, queue := c.Cache("k"), c.Queue("q")
		p := c.Publisher("q", client.WithDeliveryTimeout(time.Minute))
		must(cache.Put(ctx, "k", []byte("v")))(t)
		must(cache.Get(ctx, "k"))(t)
		watch := must(cache.Watch(ctx))(t)
		g := must(queue.Consume(ctx, "g"))(t)
		must(p.Publish(ctx, keyRecord("k", "v")))(t)
		m := must(nextMessage(soon(t), g))(t)
		durable := must(c.Subscribe(ctx, "k", client.Durable("d"), client.FromEarliest(), client.ManualCommit()))(t)
		must(firstRecord(soon(t), durable))(t)

		freeze()
		for range 8 {
			p.PublishAsync(ctx, client.Record{Value: make([]byte, 1<<20)})
		}
		errOf := func(_ any, err error) error { return err }
		for _, call := range []struct {
			name string
			do   func(context.Context) error
		}{
			{"Publish", func(ctx context.Context) error { return errOf(p.Publish(ctx, keyRecord("k", "v"))) }},
			{"Publisher.Flush", p.Flush},
			{"Publisher.Close", p.Close},
			{"Get", func(ctx context.Context) error { return errOf(cache.Get(ctx, "k")) }},
			{"Subscribe", func(ctx context.Context) error { return errOf(c.Subscribe(ctx, "k")) }},
			{"Watch", func(ctx context.Context) error { return errOf(cache.Watch(ctx)) }},
			{"Consume", func(ctx context.Context) error { return errOf(queue.Consume(ctx, "g")) }},
			{"Commit", durable.Commit},
			{"Extend", func(ctx context.Context) error { return m.Extend(ctx, 0) }},
			{"Ack", m.Ack},
			{"Consumer.Flush", g.Flush},
			{"Consumer.Drain", g.Drain},
		} {
			const deadline, slack = 500 * time.Millisecond, 250 * time.Millisecond // the slack is for Drain
			start := time.Now()
			if err := call.do(timeout(t, deadline)); err == nil || time.Since(start) > deadline+slack {
				t.Errorf("%s = %v after %v", call.name, err, time.Since(start))
			}
		}
		start := time.Now()
		watch.Close()
		c.Close()
		if took := time.Since(start); took > 4*time.Second {
			t.Errorf("Close took %v", took)
		}
	})
}

func TestKeylessRecordsAvoidAShardWhoseBrokerWasKilled(t *testing.T) {
	for name, async := range map[string]bool{"one at a time": false, "asynchronous": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.createSpread(control.PresetQueue)
				q, rec := x.Connect().Queue("s"), client.Record{Value: []byte("v")}
				for range 3 {
					must(q.Push(soon(t), rec))(t)
				}
				victim := x.leaderOf(1)
				b.Network.CutOff(victim.host()) // not even its last packets arrive
				victim.Kill()
				time.Sleep(4 * time.Second)
				for range 9 {
					if async {
						q.PushAsync(t.Context(), rec)
						time.Sleep(20 * time.Millisecond)
					} else {
						must(q.Push(timeout(t, time.Second), rec))(t)
					}
				}
				must(0, q.Flush(timeout(t, time.Second)))(t)
			})
		})
	}
}
