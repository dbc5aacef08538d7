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

// createSpread creates a log with one single-copy shard on each broker.
func (x *brokers) createSpread(preset string) {
	x.create(preset, control.LogSpec{Shards: new(3), Replicas: new(1)})
}

func (x *brokers) leaderOf(shard int) *Node {
	return x.nodes[must(x.api.Shards(x.t.Context(), "default", "default", "s"))(x.t)[shard].Leader]
}

// loseShard stops the only copy of a shard that is not on the clients' seed broker, and is not
// shard 0.
func (x *brokers) loseShard() (shard int, holder *Node) {
	if shard = 1; x.leaderOf(shard) == x.nodes["b1"] {
		shard = 2
	}
	holder = x.leaderOf(shard)
	holder.Stop()
	return shard, holder
}

func TestKeylessRecordsAvoidAnUnavailableShard(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetStream)
		c, rec := x.Connect(), client.Record{Value: []byte("v")}
		used := c.Publisher("s")
		for range 3 {
			must(used.Publish(soon(t), rec))(t)
		}
		lost, holder := x.loseShard()

		start := time.Now()
		for range 100 {
			must(used.Publish(soon(t), rec))(t)
		}
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("100 publishes took %v; only one should wait for the shard", took)
		}
		for range 12 { // each new publisher starts at a random shard
			must(c.Publisher("s").Publish(soon(t), rec))(t)
			if acks := must(c.Publisher("s").PublishBatch(soon(t), rec, rec))(t); int(acks[0].Shard) == lost {
				t.Errorf("the batch is reported in shard %d", lost)
			}
			p := c.Publisher("s")
			p.PublishAsync(t.Context(), rec)
			must(0, p.Close(soon(t)))(t)
		}

		holder.Boot()
		waitUntil(t, "the shard is used again", func() bool { return int(must(used.Publish(soon(t), rec))(t).Shard) == lost })
	})
}

func TestAvoidingAShardKeepsOrderAndStoresOnce(t *testing.T) {
	for name, keyed := range map[string]bool{"without keys": false, "with later keys": true} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x := startBrokers(t, b)
				x.createSpread(control.PresetStream)
				c := x.Connect()
				_, holder := x.loseShard()
				const publishers, each = 12, 200
				var all []*client.Publisher
				for range publishers {
					all = append(all, c.Publisher("s"))
				}
				for i := range each {
					for n, p := range all {
						rec := client.Record{Value: fmt.Appendf(nil, "%d %d", n, i)}
						if keyed && i > 0 && i%2 == 0 {
							if rec.Key = fmt.Append(nil, i); x.leaderOf(int(must(p.ShardOf(t.Context(), rec))(t))) == holder {
								rec.Key = nil
							}
						}
						p.PublishAsync(t.Context(), rec)
					}
					time.Sleep(10 * time.Millisecond)
				}
				if keyed { // records that later ones have overtaken wait for their shard
					holder.Boot()
				}
				for _, p := range all {
					must(0, p.Flush(timeout(t, 10*time.Second)))(t)
				}
				if !keyed {
					holder.Boot()
				}
				last, count := map[[2]int]int{}, 0
				for rec, err := range must(c.Subscribe(t.Context(), "s", client.FromEarliest(), client.UntilMark()))(t).Records(soon(t)) {
					var n, i int
					must(0, err)(t)
					must(fmt.Sscan(string(rec.Value), &n, &i))(t)
					at := [2]int{int(rec.Shard), n}
					if before, ok := last[at]; ok && before >= i {
						t.Fatalf("shard %d has record %d of publisher %d after record %d", rec.Shard, i, n, before)
					}
					last[at] = i
					count++
				}
				if count != publishers*each {
					t.Errorf("%d records are stored, want %d", count, publishers*each)
				}
			})
		})
	}
}

// freezableDialer opens connections to the control plane that a test can freeze.
type freezableDialer struct {
	brokerDialer
	frozen *atomic.Bool
}

func (d freezableDialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	if d.isNative(address) {
		return d.brokerDialer.DialContext(ctx, network, address)
	}
	conn, err := d.Dial(ctx, network, address)
	return freezable{conn, d.frozen}, err
}

func TestReadersAreDisconnectedWhenTheLeaseEnds(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, host := startBrokers(t, b), b.Network.NewHost()
		frozen := map[*Node]*atomic.Bool{}
		for _, n := range x.nodes {
			frozen[n] = new(atomic.Bool)
			n.Stop()
			n.cfg.Cluster.Dialer = freezableDialer{brokerDialer{b.Network, n.host()}, frozen[n]}
			n.Boot()
		}
		x.create(control.PresetCache, control.LogSpec{})
		c, ctx, leader := x.ConnectFrom(host), t.Context(), x.leader()
		readers := map[string]*atomic.Bool{}
		status := func(name string) client.StatusOption {
			connected := new(atomic.Bool)
			connected.Store(true)
			readers[name] = connected
			return client.OnStatus(func(s client.Status) { connected.Store(s.Connected) })
		}
		must(c.Subscribe(ctx, "s", status("subscription")))(t)
		must(c.Cache("s").Watch(ctx, status("watch")))(t)
		mirror := must(c.Cache("s").Mirror(ctx, status("mirror")))(t)
		must(c.Queue("s").Consume(ctx, "g", status("consumer")))(t)
		check := func(want bool) {
			t.Helper()
			for name, connected := range readers {
				if connected.Load() != want {
					t.Errorf("%s: connected is %v", name, !want)
				}
			}
		}

		// The leader stays reachable for the client, and hears of no election.
		for _, n := range x.nodes {
			if n != leader {
				x.cut(host, n.host())
			}
		}
		time.Sleep(5 * time.Second)
		check(true)
		frozen[leader].Store(true)
		x.isolateLeader()
		time.Sleep(3 * time.Second)
		check(false)
		time.Sleep(10 * time.Second)
		check(false)

		frozen[leader].Store(false)
		b.Network.Heal()
		version := must(x.Connect().Cache("s").Put(ctx, "k", []byte("v")))(t)
		must(0, mirror.WaitFor(timeout(t, time.Minute), "k", version))(t)
		time.Sleep(5 * time.Second)
		check(true)
	})
}

func TestOpenersOfADurableNameHaveOneWinner(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetStream)
		// The first opener takes shard 0 and reaches the next leader only after the second has finished.
		host, slow, resume := b.Network.NewHost(), x.leaderOf(1).cfg.Listen, make(chan struct{})
		var hold atomic.Bool
		first := x.ConnectFrom(host, client.WithPacketConn(func(_ context.Context, address string) (net.PacketConn, error) {
			if hold.Load() && address == slow {
				<-resume
			}
			return b.Network.ClientSocket(host), nil
		}))
		hold.Store(true)
		var opening sync.WaitGroup
		opening.Go(func() {
			s, err := first.Subscribe(t.Context(), "s", client.Durable("d"))
			if err == nil {
				_, err = firstRecord(soon(t), s)
			}
			if !errors.Is(err, client.ErrTakenOver) {
				t.Errorf("the first opener ended with %v", err)
			}
		})
		time.Sleep(time.Second)
		c := x.Connect()
		second := must(c.Subscribe(t.Context(), "s", client.Durable("d")))(t)
		close(resume)
		opening.Wait()
		p := c.Publisher("s")
		for range 3 {
			must(p.Publish(soon(t), client.Record{Value: []byte("v")}))(t)
			must(firstRecord(soon(t), second))(t)
		}
		must(0, second.Commit(soon(t)))(t)

		// A later opener of one shard still takes over.
		must(first.Subscribe(t.Context(), "s", client.Durable("d"), client.Shards(1)))(t)
		if _, err := firstRecord(soon(t), second); !errors.Is(err, client.ErrTakenOver) {
			t.Errorf("the second opener ended with %v", err)
		}
	})
}

func TestNewGroupStartsWithoutAnUnavailableShard(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetQueue)
		q := x.Connect().Queue("s")
		for range 3 {
			must(q.Push(soon(t), client.Record{Value: []byte("v")}))(t)
		}
		_, holder := x.loseShard()
		g := must(q.Consume(t.Context(), "g"))(t)
		for i := range 3 {
			if i == 2 {
				holder.Boot()
			}
			must(0, must(nextMessage(timeout(t, 20*time.Second), g))(t).Ack(soon(t)))(t)
		}
	})
}

func TestTrimCoversTheAvailableShards(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := startBrokers(t, b)
		x.createSpread(control.PresetStream)
		c := x.Connect()
		lost, _ := x.loseShard()
		done, err := c.Trim(soon(t), "s", client.TrimBeforeTime(time.Now(), uint32(lost), 0))
		if err == nil || len(done) != 1 || done[0].Shard != 0 {
			t.Errorf("Trim = %v, %v; want shard 0 and an error", done, err)
		}
	})
}
