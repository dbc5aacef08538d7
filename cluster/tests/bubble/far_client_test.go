// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

var (
	longLink  = netem.Link{Delay: 75 * time.Millisecond}
	shortLink = netem.Link{Delay: time.Millisecond}
)

func TestFarSteadyPublisherWaitsOneRoundTrip(t *testing.T) {
	for name, tc := range map[string]struct {
		shards int
		dedup  bool // such records cannot share a batch
		first  netem.Link
	}{
		"one shard":      {1, false, longLink},
		"dedup ids":      {2, true, longLink},
		"path lengthens": {1, false, shortLink},
	} {
		t.Run(name, func(t *testing.T) {
			overLink(t, tc.first, func(t *testing.T, x *farNode) {
				x.stream("s", tc.shards)
				p := x.connect().Publisher("s")
				must(p.Publish(t.Context(), client.Record{}))(t)
				x.setLink(longLink)
				trips := make([]float64, 600)
				var all sync.WaitGroup
				for i := range trips {
					rec := client.Record{Key: fmt.Append(nil, i)}
					if tc.dedup {
						rec.DedupID = string(rec.Key)
					}
					all.Go(func() {
						start := time.Now()
						if _, err := p.Publish(t.Context(), rec); err != nil {
							t.Error(err)
						}
						trips[i] = x.tripsSince(start)
					})
					time.Sleep(5 * time.Millisecond)
				}
				all.Wait()
				t.Logf("a median of %.2f round trips", medianOf(trips))
				if medianOf(trips) > 1.2 {
					t.Error("want at most 1.2")
				}
			})
		})
	}
}

// The responses to a wide window are lost with their broker, and the next one recognizes every resend.
func TestFarPublisherStoresAWideWindowOnce(t *testing.T) {
	overLink(t, longLink, func(t *testing.T, x *farNode) {
		x.stream("s", 1)
		p := x.connect().Publisher("s")
		var futures []client.Future
		for i := range 300 {
			futures = append(futures, p.PublishAsync(t.Context(), client.Record{}))
			time.Sleep(5 * time.Millisecond)
			switch i {
			case 150:
				x.b.Network.Cut(NodeAddress().Addr(), netip.Addr{})
			case 250:
				x.Kill()
				x.b.Network.Heal()
				x.Boot()
			}
		}
		for i, f := range futures {
			if ack := must(f.Wait(t.Context()))(t); ack.Offset != uint64(i) {
				t.Fatalf("record %d has offset %d", i, ack.Offset)
			}
		}
	})
}

// A client connects, looks the stream up, and publishes.
func TestFarFirstPublishTakesFewRoundTrips(t *testing.T) {
	overLink(t, longLink, func(t *testing.T, x *farNode) {
		x.stream("s", 4)
		token := must(x.API().Exchange(t.Context()))(t)
		// The exchange of an API key takes three round trips.
		wants := map[int]float64{0: 4, 3: 6}
		if x.scheme == "margay+tls://" {
			wants = map[int]float64{0: 5, 3: 6}
		}
		for exchange, want := range wants {
			start := time.Now()
			c := x.connect(client.WithTokenSource(func(context.Context) (string, time.Time, error) {
				time.Sleep(time.Duration(2*exchange) * x.link.Delay)
				return token.Token, token.ExpiresAt, nil
			}))
			must(c.Publisher("s").Publish(t.Context(), client.Record{}))(t)
			t.Logf("%.2f round trips, of which the token takes %d", x.tripsSince(start), exchange)
			if x.tripsSince(start) > want+0.3 {
				t.Errorf("want %v", want)
			}
		}
	})
}

// timeSmallPublishes runs bulk, and returns the latencies of small publishes meanwhile.
func timeSmallPublishes(t *testing.T, p *client.Publisher, bulk func() error) (waits []time.Duration) {
	t.Helper()
	ended := make(chan error, 1)
	go func() { ended <- bulk() }()
	for len(ended) == 0 {
		time.Sleep(1700 * time.Millisecond)
		start := time.Now()
		must(p.Publish(t.Context(), client.Record{}))(t)
		waits = append(waits, time.Since(start))
	}
	must(0, <-ended)(t)
	return waits
}

func TestFarBulkTransferDelaysNoSmallPublishAndFinishes(t *testing.T) {
	const records, size, rate = 60, 100 << 10, 200_000 // the client's buffer outlasts the delivery timeout
	smallBudget := func(c *node.Config) {
		c.Limits.InFlightConnection, c.Limits.Frame = 2<<20, 2<<20
	}
	for _, shards := range []int{1, 3} {
		t.Run(fmt.Sprint(shards, " shards"), func(t *testing.T) {
			overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: rate}, func(t *testing.T, x *farNode) {
				x.stream("bulk", shards)
				x.stream("small", 1)
				c := x.connect(client.WithBufferBytes(4 << 20))
				bulk, small := c.Publisher("bulk"), c.Publisher("small")
				must(bulk.Publish(t.Context(), client.Record{}))(t)
				must(small.Publish(t.Context(), client.Record{}))(t)
				check := func(what string, longest time.Duration, transfer func() error) {
					start := time.Now()
					waits := timeSmallPublishes(t, small, transfer)
					used := 8 * records * size / time.Since(start).Seconds() / rate
					t.Logf("%s at %.0f%% of the link; small publishes: median %v, longest %v", what, 100*used, medianOf(waits), slices.Max(waits))
					// One batch takes 40 s. The longest waits are for packets that the full queue has dropped.
					if used < 0.8 || medianOf(waits) > 3*maxQueueing || slices.Max(waits) > longest {
						t.Error("want 80%, and about the wait in the link's queue")
					}
				}
				ctx := timeout(t, 20*time.Minute)
				duringImport := 3 * time.Second // the import's packets on the same connection reveal a loss at once
				if x.scheme == "margay+tls://" {
					duringImport = 10 * time.Second
				}
				check("import", duringImport, func() error {
					for i := range records {
						bulk.PublishAsync(ctx, client.Record{Key: []byte{byte(i)}, Value: make([]byte, size)})
					}
					return bulk.Flush(ctx)
				})
				sub := must(c.Subscribe(ctx, "bulk", client.FromEarliest()))(t)
				check("replay", 10*time.Second, func() error { return skipRecords(ctx, sub, records+1) })
			}, smallBudget)
		})
	}
}

func TestFarLargeBatchKeepsItsDetour(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x, host := startBrokers(t, b), b.Network.NewHost()
		x.create(control.PresetStream, control.LogSpec{Replicas: new(1)})
		b.Network.SetWeather(Weather{Delay: 40 * time.Millisecond})
		p := x.ConnectFrom(host).Publisher("s")
		x.cut(host, x.leader().host())
		must(p.Publish(t.Context(), client.Record{}))(t)
		start := time.Now()
		must(p.Publish(t.Context(), client.Record{Value: make([]byte, 70<<10)}))(t)
		// A new lane would dial the leader for a second before it took the detour.
		if took := time.Since(start); took >= time.Second {
			t.Errorf("the publish took %v", took)
		}
	})
}

func TestFarBatchMayOutlastEveryTimeout(t *testing.T) {
	overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: 50_000}, func(t *testing.T, x *farNode) {
		x.stream("s", 1)
		c, rec := x.connect(), client.Record{Value: make([]byte, 900<<10)} // 150 s
		must(c.Publisher("s").Publish(t.Context(), rec))(t)

		// The timeout starts after the lookup of the name, whose packets this link may drop.
		queued := c.Publisher("s", client.WithDeliveryTimeout(10*time.Second)).PublishAsync(t.Context(), rec)
		start := time.Now()
		_, err := queued.Wait(t.Context())
		if !errors.Is(err, code.Timeout) || time.Since(start).Round(time.Second) != 10*time.Second {
			t.Errorf("with a delivery timeout of 10s: %v after %v", err, time.Since(start))
		}
	})
}

func TestEverNewQueuesFollowTheLaneLimit(t *testing.T) {
	const lanes = 16
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		c, queues := x.connect(), x.API().Logs(control.PresetQueue)
		for i := range 2 * lanes {
			name := fmt.Sprint("q", i)
			must(queues.Create(t.Context(), control.DefaultTenant, control.DefaultNamespace, control.LogSpec{Name: name}))(t)
			must(c.Queue(name).Push(timeout(t, time.Second), client.Record{}))(t)
			must(0, queues.Delete(t.Context(), control.DefaultTenant, control.DefaultNamespace, name, 0))(t)
		}
		x.stream("s", 1)
		var all sync.WaitGroup
		for range 2 * lanes { // busy publishers share the lanes too
			p := c.Publisher("s")
			all.Go(func() {
				for range 20 {
					if _, err := p.Publish(soon(t), client.Record{}); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
	}, func(c *node.Config) { c.Session.MaxLanes = lanes })
}

func TestCloseDoesNotWaitAgainAfterDrain(t *testing.T) {
	overLink(t, shortLink, func(t *testing.T, x *farNode) {
		x.stream("s", 1)
		c := x.connect()
		p := c.Publisher("s")
		must(p.Publish(t.Context(), client.Record{}))(t)
		x.setLink(netem.Link{Delay: 10 * time.Second}) // as if the node were frozen
		p.PublishAsync(t.Context(), client.Record{})
		start := time.Now()
		err := c.Drain(timeout(t, 2*time.Second))
		c.Close()
		if took := time.Since(start); err == nil || took > 2050*time.Millisecond {
			t.Errorf("Drain and Close took %v, want 2s and an error: %v", took, err)
		}
	})
}
