// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/wire/control"
)

// clientSockets gives a client its QUIC sockets, one for each connection.
type clientSockets struct {
	network *Network
	host    netip.Addr
	// onDial, if set, gets the number of each new socket, counted from 1. Its error fails the dial.
	onDial func(n int) error
	// queue, if set, is how long each new socket holds its packets back.
	queue time.Duration

	mu   sync.Mutex
	all  []net.PacketConn
	open map[string]int // by the broker's address
	// refused lists the brokers to which a dial fails at once.
	refused []string
}

func newClientSockets(b *Bubble) *clientSockets {
	return &clientSockets{network: b.Network, host: b.Network.NewHost(), open: map[string]int{}}
}

func (s *clientSockets) option() client.Option {
	return client.WithPacketConn(func(_ context.Context, address string) (net.PacketConn, error) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if slices.Contains(s.refused, address) {
			return nil, errors.New("the dial is refused")
		}
		if s.onDial != nil {
			if err := s.onDial(len(s.all) + 1); err != nil {
				return nil, err
			}
		}
		queued := queuedSocket{s.network.ClientSocket(s.host), time.Now().Add(s.queue)}
		socket := closeNotifier{queued, sync.OnceFunc(func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			if s.open[address]--; s.open[address] == 0 {
				delete(s.open, address)
			}
		})}
		s.all = append(s.all, socket)
		s.open[address]++
		return socket, nil
	})
}

// breakSocket closes the nth socket under its connection.
func (s *clientSockets) breakSocket(n int) {
	s.mu.Lock()
	socket := s.all[n-1]
	s.mu.Unlock()
	_ = socket.Close()
}

// want checks that the client is connected to a number of brokers, with the same number of connections each.
func (s *clientSockets) want(t *testing.T, brokers, each int) {
	t.Helper()
	s.mu.Lock()
	open := maps.Clone(s.open)
	s.mu.Unlock()
	wrong := len(open) != brokers
	for _, n := range open {
		wrong = wrong || n != each
	}
	if wrong {
		t.Errorf("the client has the connections %v; want %d to each of %d brokers", open, each, brokers)
	}
}

type closeNotifier struct {
	net.PacketConn
	closed func()
}

func (c closeNotifier) Close() error {
	c.closed()
	return c.PacketConn.Close()
}

func (n *Node) createLog(preset, name string, shards int) {
	t := n.b.t
	spec := control.LogSpec{Name: name, Shards: &shards}
	if _, err := n.API().Logs(preset).Create(t.Context(), control.DefaultTenant, control.DefaultNamespace, spec); err != nil {
		t.Fatalf("create %s: %v", name, err)
	}
}

func TestOrdinaryClientHasOneConnectionForEachBroker(t *testing.T) {
	for _, brokers := range []int{1, 3} {
		t.Run(fmt.Sprint(brokers, " brokers"), func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				var n *Node
				if brokers == 1 {
					n = b.Start()
				} else {
					n = startBrokers(t, b).Node
				}
				n.createLog(control.PresetStream, "s", 3)
				n.createLog(control.PresetCache, "c", 3)
				n.createLog(control.PresetQueue, "q", 3)
				time.Sleep(3 * time.Second) // for the elections
				ctx, sockets := t.Context(), newClientSockets(b)
				c := n.Connect(sockets.option())
				sub, g := must(c.Subscribe(ctx, "s"))(t), must(c.Queue("q").Consume(ctx, "g"))(t)
				must(c.Cache("c").Watch(ctx))(t)
				must(c.LastRecord(ctx, "s", keyRecord("will", "v"), time.Minute))(t)
				p := c.Publisher("s")
				for i := range 20 {
					key := fmt.Sprint(i)
					publish(t, p, keyRecord(key, "v"))
					must(firstRecord(soon(t), sub))(t)
					must(c.Cache("c").Put(ctx, key, nil))(t)
					must(c.Cache("c").Get(ctx, key))(t)
					must(c.Queue("q").Push(ctx, keyRecord(key, "v")))(t)
					must(0, must(nextMessage(soon(t), g))(t).Ack(ctx))(t)
				}
				sockets.want(t, brokers, 1)
				time.Sleep(time.Minute)
				sockets.want(t, brokers, 1)
			})
		})
	}
}

// slowestGet reads the key "k" of the cache "c" again and again, until done returns true.
func slowestGet(t *testing.T, c *client.Client, done func() bool) (slowest time.Duration) {
	t.Helper()
	for !done() {
		start := time.Now()
		must(c.Cache("c").Get(t.Context(), "k"))(t)
		slowest = max(slowest, time.Since(start))
		time.Sleep(100 * time.Millisecond)
	}
	return slowest
}

// The broker leaves publishes unread while it has no budget. Together they exceed its connection window.
func TestGetsContinueWhileThePublishBudgetIsExhausted(t *testing.T) {
	for name, tc := range map[string]struct {
		size, records int
		refuseBulk    bool
	}{
		"large batches":      {size: 300 << 10, records: 1},
		"small batches":      {size: 60 << 10, records: 4},
		"no bulk connection": {size: 300 << 10, records: 1, refuseBulk: true},
	} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				b.Network.SetWeather(Weather{Delay: time.Millisecond})
				n := b.Start(func(c *node.Config) {
					c.Limits.InFlight, c.Limits.InFlightConnection, c.Limits.Frame = 1<<20, 1<<20, 1<<20
					c.Session.MaxConnWindow = 5 << 20
				})
				n.createLog(control.PresetStream, "s", 1)
				n.createLog(control.PresetCache, "c", 1)
				sockets := newClientSockets(b)
				sockets.onDial = func(n int) error {
					if n > 1 && tc.refuseBulk {
						return errors.New("no socket")
					}
					return nil
				}
				c := n.Connect(sockets.option())
				must(c.Cache("c").Put(t.Context(), "k", nil))(t)
				publishers := make([]*client.Publisher, 32)
				for i := range publishers {
					publishers[i] = c.Publisher("s")
					publish(t, publishers[i], client.Record{})
				}
				flushes := make(chan struct{})
				resume := sync.OnceFunc(func() { close(flushes) })
				defer resume()
				n.Faults().Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Hook: func(faultfs.Call) { <-flushes }})
				for range tc.records {
					for _, p := range publishers {
						p.PublishAsync(t.Context(), noiseRecord(0, tc.size))
					}
					time.Sleep(100 * time.Microsecond) // each record gets its own batch
				}
				if slowest := slowestGet(t, c, elapsed(4*time.Second)); slowest > 100*time.Millisecond {
					t.Errorf("a get took %v", slowest)
				}
				resume()
				for _, p := range publishers {
					must(0, p.Flush(timeout(t, time.Minute)))(t)
				}
				if !tc.refuseBulk {
					sockets.want(t, 1, 2)
				}
			})
		})
	}
}

func TestLargePublishesDoNotWaitForARefusedConnection(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n := b.Start(func(c *node.Config) { c.Limits.Connections = 2 })
		n.createLog(control.PresetStream, "s", 3)
		sockets := newClientSockets(b)
		c, other := n.Connect(sockets.option()), n.Connect()
		publishWithin := func(limit time.Duration) {
			t.Helper()
			start := time.Now()
			publish(t, c.Publisher("s"), noiseRecord(0, 100<<10))
			if took := time.Since(start); took > limit {
				t.Errorf("a publish took %v, want at most %v", took, limit)
			}
		}
		publishWithin(time.Second)
		// A further dial would not fail soon, so only the remembered refusal can spare the wait.
		sockets.mu.Lock()
		sockets.queue = 3 * time.Second
		sockets.mu.Unlock()
		for range 3 {
			time.Sleep(20 * time.Second)
			publishWithin(100 * time.Millisecond)
		}
		time.Sleep(20 * time.Second)
		sockets.mu.Lock()
		sockets.queue = 0
		sockets.mu.Unlock()
		other.Close()
		time.Sleep(time.Second)
		publishWithin(100 * time.Millisecond)
		time.Sleep(5 * time.Second)
		sockets.want(t, 1, 2)
	})
}

func TestSlowReadersStallNothingOnTheirConnection(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n := b.Start()
		n.createLog(control.PresetStream, "s", 1)
		n.createLog(control.PresetCache, "c", 1)
		n.createLog(control.PresetQueue, "q", 1)
		sockets := newClientSockets(b)
		c, writer := n.Connect(sockets.option()), n.Connect().Publisher("s")
		for range 3 {
			must(c.Subscribe(t.Context(), "s"))(t)
		}
		g := must(c.Queue("q").Consume(t.Context(), "g"))(t)
		for range 20 { // more than a subscription's buffer and its lane's window
			publish(t, writer, noiseRecord(0, 900<<10))
		}
		time.Sleep(5 * time.Second)
		ctx := timeout(t, 100*time.Millisecond)
		must(c.Cache("c").Put(ctx, "k", nil))(t)
		must(c.Cache("c").Get(ctx, "k"))(t)
		must(c.Queue("q").Push(ctx, client.Record{}))(t)
		must(0, must(nextMessage(ctx, g))(t).Ack(ctx))(t)
		sockets.want(t, 1, 1)
	})
}

func TestSmallGetsStayQuickDuringAnImportAndAReplay(t *testing.T) {
	const records, size = 40, 100 << 10 // each transfer takes 8 s
	overLink(t, netem.Link{Delay: 10 * time.Millisecond, Rate: 4_000_000}, func(t *testing.T, x *farNode) {
		x.stream("s", 1)
		x.storeValues(map[string]int{"k": 10})
		c, ctx := x.connect(), t.Context()
		during := func(what string, transfer func() error) {
			ended := make(chan error, 1)
			go func() { ended <- transfer() }()
			slowest := slowestGet(t, c, func() bool { return len(ended) > 0 })
			must(0, <-ended)(t)
			t.Logf("the slowest get during the %s took %v", what, slowest)
			if slowest > 1500*time.Millisecond { // a full batch takes 2 s
				t.Error("want only the wait in the link's queue, and for a lost packet")
			}
		}
		during("import", func() error {
			p := c.Publisher("s")
			for i := range records {
				p.PublishAsync(ctx, noiseRecord(i, size))
			}
			return p.Flush(ctx)
		})
		sub := must(c.Subscribe(ctx, "s", client.FromEarliest()))(t)
		during("replay", func() error { return skipRecords(ctx, sub, records) })
	})
}

// publishAcrossAMove publishes a steady flow in which some records are large, and wants each stored once and
// in order. The dial of the bulk connection begins with the given delay, and fault runs at the given time after that.
func publishAcrossAMove(t *testing.T, b *Bubble, shards int, delay, at time.Duration, fault func(*Node, *clientSockets), opts ...client.Option) {
	const interval = 5 * time.Millisecond
	records := 60 + int(delay/interval)
	b.Network.SetWeather(Weather{Delay: 10 * time.Millisecond, Jitter: time.Millisecond})
	n := b.Start()
	n.createLog(control.PresetStream, "s", shards)
	sockets, dialed := newClientSockets(b), make(chan struct{})
	sockets.onDial = func(n int) error {
		if n == 2 {
			time.Sleep(delay)
			close(dialed)
		}
		return nil
	}
	p := n.Connect(append(opts, sockets.option())...).Publisher("s")
	publish(t, p, keyRecord("k", "first"))
	futures := make(chan client.Future, records)
	var flow sync.WaitGroup
	defer flow.Wait()
	flow.Go(func() {
		defer close(futures)
		for i := range records {
			rec := keyRecord("k", fmt.Sprint(i))
			if i == 5 || i == 15 || i == 45 {
				rec.Value = append(rec.Value, make([]byte, 65<<10)...)
			}
			futures <- p.PublishAsync(t.Context(), rec)
			time.Sleep(interval)
		}
	})
	select {
	case <-dialed:
	case <-time.After(time.Minute):
		t.Fatal("the client has not dialed a bulk connection")
	}
	time.Sleep(at + time.Microsecond)
	fault(n, sockets)
	want := uint64(1)
	for f := range futures {
		if ack := must(f.Wait(t.Context()))(t); ack.Offset != want {
			t.Fatalf("record %d has offset %d", want, ack.Offset)
		}
		want++
	}
	if ack := publish(t, p, keyRecord("k", "last")); ack.Offset != want {
		t.Errorf("the log has %d records, want %d", ack.Offset, want)
	}
}

// Without a producer id, a batch that is in flight when its lane closes would fail. So would one that is
// still on the shared connection when that breaks.
func TestMoveToTheBulkConnectionResendsNothing(t *testing.T) {
	for _, shards := range []int{1, 2} {
		// A shard does not wait for a slow dial, so it has batches in flight when that ends.
		for _, delay := range []time.Duration{0, 3 * time.Second} {
			t.Run(fmt.Sprint(shards, " shards, delay ", delay), func(t *testing.T) {
				Run(t, 1, func(t *testing.T, b *Bubble) {
					breakShared := func(_ *Node, s *clientSockets) { s.breakSocket(1) }
					publishAcrossAMove(t, b, shards, delay, 150*time.Millisecond, breakShared, client.WithoutIdempotence())
				})
			})
		}
	}
}

// The faults come during the handshake, the authentication, the wait for responses and the first batches
// on the new connection. A round trip takes 20 ms.
func TestMoveToTheBulkConnectionKeepsTheOrderUnderFaults(t *testing.T) {
	faults := map[string]func(*Node, *clientSockets){
		"shared connection breaks": func(_ *Node, s *clientSockets) { s.breakSocket(1) },
		"bulk connection breaks":   func(_ *Node, s *clientSockets) { s.breakSocket(2) },
		"responses are lost": func(n *Node, s *clientSockets) {
			n.b.Network.Cut(NodeAddress().Addr(), s.host)
			time.Sleep(100 * time.Millisecond)
			s.breakSocket(1)
			n.b.Network.Heal()
		},
		"node is killed": func(n *Node, _ *clientSockets) {
			n.Kill()
			n.Boot()
		},
	}
	step := 10 * time.Millisecond
	if testing.Short() {
		step = 30 * time.Millisecond
	}
	for name, fault := range faults {
		for i := range 1 + int(120*time.Millisecond/step) {
			at := time.Duration(i) * step
			t.Run(fmt.Sprint(name, " after ", at), func(t *testing.T) {
				Run(t, uint64(i), func(t *testing.T, b *Bubble) { publishAcrossAMove(t, b, 1+i%2, 0, at, fault) })
			})
		}
	}
}

func TestLanesBeyondTheSharedConnectionUseAFurtherOne(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		b.Network.SetWeather(Weather{Delay: time.Millisecond})
		n := b.Start()
		n.createLog(control.PresetCache, "c", 1)
		sockets := newClientSockets(b)
		c := n.Connect(sockets.option())
		var subs []*client.Subscription
		subscribe := func(count int) {
			for range count {
				subs = append(subs, must(c.Subscribe(soon(t), "c"))(t))
			}
		}
		subscribe(60)
		sockets.want(t, 1, 1)
		subscribe(140)
		sockets.want(t, 1, 2)
		must(n.Connect().Cache("c").Put(soon(t), "k", nil))(t)
		must(c.Cache("c").Get(soon(t), "k"))(t)
		for _, s := range subs {
			must(firstRecord(soon(t), s))(t)
		}
		sockets.want(t, 1, 2)
	})
}

// A class may use all of a connection's limit, whatever the other classes use. The link is so long that a
// refusal arrives after the client's patience at a limit.
func TestEveryClassHasTheWholeLimitOfAConnection(t *testing.T) {
	const each = 7
	for name, limit := range map[string]func(*node.Config){
		"lanes":         func(c *node.Config) { c.Session.MaxLanes = each + 1 },
		"subscriptions": func(c *node.Config) { c.Limits.Subscriptions = each },
	} {
		t.Run(name, func(t *testing.T) {
			overLink(t, netem.Link{Delay: 150 * time.Millisecond}, func(t *testing.T, x *farNode) {
				for i := range each {
					x.createLog(control.PresetCache, fmt.Sprint("c", i), 1)
				}
				x.createLog(control.PresetQueue, "q", 1)
				c, ctx := x.connect(), timeout(t, 5*time.Minute)
				for i := range each {
					name := fmt.Sprint("c", i)
					must(c.Subscribe(ctx, name))(t)
					must(c.Cache(name).Watch(ctx))(t)
					must(c.Queue("q").Consume(ctx, "g"))(t)
					must(c.Cache(name).Put(ctx, "k", nil))(t)
				}
				must(c.Cache("c0").Get(ctx, "k"))(t)
				must(c.LastRecord(ctx, "c0", keyRecord("will", "v"), time.Minute))(t)
			}, limit)
		})
	}
}

// holdClaimAndWill makes c claim a message of the queue "s", and register a last will there. The returned
// function checks that both have lasted.
func holdClaimAndWill(t *testing.T, n *Node, c *client.Client) (check func()) {
	ctx, other := t.Context(), n.Connect()
	all := must(other.Subscribe(ctx, "s"))(t)
	must(c.LastRecord(ctx, "s", keyRecord("will", "v"), time.Minute))(t)
	g := must(c.Queue("s").Consume(ctx, "g", client.MaxInFlight(1)))(t)
	must(other.Queue("s").Push(ctx, keyRecord("job", "v")))(t)
	claimed := must(nextMessage(soon(t), g))(t)
	return func() {
		t.Helper()
		if err := claimed.Ack(soon(t)); err != nil {
			t.Errorf("the claim has ended: %v", err)
		}
		must(other.Queue("s").Push(ctx, keyRecord("end", "v")))(t)
		for key := ""; key != "end"; {
			if key = string(must(firstRecord(soon(t), all))(t).Key); key == "will" {
				t.Error("the last will was published")
			}
		}
	}
}

func TestClaimsAndWillsSurviveADetourOfPublishes(t *testing.T) {
	for name, size := range map[string]int{"shared connection": 0, "bulk connection": 70 << 10} {
		t.Run(name, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				x, host := startBrokers(t, b), b.Network.NewHost()
				x.create(control.PresetQueue, control.LogSpec{Shards: new(1)})
				c := x.ConnectFrom(host)
				check, p := holdClaimAndWill(t, x.Node, c), c.Publisher("s")
				publish(t, p, client.Record{Value: make([]byte, size)})
				time.Sleep(time.Second)
				b.Network.Cut(x.leader().host(), host) // the leader would still hear of a closed connection
				must(p.Publish(soon(t), client.Record{}))(t)
				b.Network.Heal()
				time.Sleep(5 * time.Second)
				check()
			})
		})
	}
}

// The client detects the fall by its publishes, and the broker by its deliveries.
func TestClaimsAndWillsSurviveAFallenMTU(t *testing.T) {
	kernel := must(net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}))(t)
	defer kernel.Close()
	for _, direction := range []string{"publish", "delivery"} {
		t.Run(direction, func(t *testing.T) {
			Run(t, 1, func(t *testing.T, b *Bubble) {
				path := &tunnel{Network: b.Network, kernel: kernel, delay: time.Millisecond}
				path.mtu.Store(1500)
				n := b.Start(func(c *node.Config) { c.Sockets = path })
				n.createLog(control.PresetQueue, "s", 1)
				n.createLog(control.PresetStream, "large", 1)
				c := n.Connect(client.WithPacketConn(path.clientSocket))
				check, sub := holdClaimAndWill(t, n, c), must(c.Subscribe(t.Context(), "large"))(t)
				p := c.Publisher("large")
				if direction == "delivery" {
					p = n.Connect().Publisher("large") // its packets do not pass the tunnel
				}
				pass := func() {
					ctx := timeout(t, 6*time.Second)
					must(p.Publish(ctx, client.Record{Value: make([]byte, 4000)}))(t)
					must(firstRecord(ctx, sub))(t)
				}
				for range 50 { // the connection discovers the MTU
					pass()
				}
				time.Sleep(time.Second)
				path.mtu.Store(1340)
				pass()
				if path.dropped.Load() == 0 {
					t.Fatal("no packet was dropped")
				}
				time.Sleep(10 * time.Second)
				pass()
				check()
			})
		})
	}
}
