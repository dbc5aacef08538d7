// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/client"
	"margay.dev/internal/netem"
	"margay.dev/node"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const manyLanes = 50

var branchOffice = netem.Link{Delay: 20 * time.Millisecond, Rate: 4_000_000}

// storeHistory creates the stream "history" with 2 MB of records.
func (x *farNode) storeHistory() {
	x.stream("history", 1)
	p := x.Connect().Publisher("history")
	for i := range 200 {
		publish(x.t, p, noiseRecord(i, 10_000))
	}
}

// createPatientQueue creates the queue of holdClaimAndWill, with claims that need no extension.
func (x *farNode) createPatientQueue() {
	x.createLog(control.PresetQueue, "s", 1)
	must(0, x.Connect().Queue("s").Group("g").Ensure(x.t.Context(), client.GroupConfig{AckWait: 5 * time.Minute}))(x.t)
}

// readMany opens manyLanes subscriptions at once, which read until stop is called. It returns their counts of records.
func readMany(t *testing.T, c *client.Client, stream string) (counts []atomic.Int64, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	counts = make([]atomic.Int64, manyLanes)
	var readers sync.WaitGroup
	for i := range counts {
		readers.Go(func() {
			sub, err := c.Subscribe(ctx, stream, client.FromEarliest())
			if err != nil {
				if ctx.Err() == nil {
					t.Errorf("subscribe: %v", err)
				}
				return
			}
			defer sub.Close()
			for _, err := range sub.Records(ctx) {
				if err != nil {
					return
				}
				counts[i].Add(1)
			}
		})
	}
	return counts, func() {
		cancel()
		readers.Wait()
	}
}

// bufferedConn reads ahead by up to 1 MiB, as kernels and proxies do. Like them, it joins small writes.
type bufferedConn struct {
	net.Conn
	chunks chan []byte
	unread []byte
}

func (x *farNode) buffered(conn net.Conn) net.Conn {
	c := &bufferedConn{Conn: conn, chunks: make(chan []byte, 1<<20/maxChunk)}
	x.b.Network.running.Go(func() {
		defer close(c.chunks)
		for p := make([]byte, maxChunk); ; {
			n, err := conn.Read(p)
			if err != nil {
				return
			}
			select {
			case c.chunks <- slices.Clone(p[:n]):
			case <-x.b.Network.life.Done():
				return
			}
		}
	})
	return c
}

func (c *bufferedConn) Read(p []byte) (n int, _ error) {
	for n < len(p) && (n == 0 || len(c.unread) > 0 || len(c.chunks) > 0) {
		if len(c.unread) == 0 {
			if c.unread = <-c.chunks; c.unread == nil {
				return 0, io.EOF
			}
		}
		k := copy(p[n:], c.unread)
		c.unread = c.unread[k:]
		n += k
	}
	return n, nil
}

// dialThrough is [farNode.dialTCP] with a wrapper around the broker's end.
func (x *farNode) dialThrough(ctx context.Context, address string, wrap func(net.Conn) net.Conn) (net.Conn, error) {
	wait.Sleep(ctx, 2*x.link.Delay)
	broker, err := x.b.Network.Dial(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	broker = wrap(broker)
	conn, relay := net.Pipe()
	pass := func(path *netem.Path, to, from net.Conn) {
		_ = path.Stream(context.Background(), to, from)
		_ = to.Close()
	}
	x.b.Network.running.Go(func() { pass(x.up, broker, relay) })
	x.b.Network.running.Go(func() { pass(x.down, relay, broker) })
	return conn, nil
}

func TestManyReplaysDelayNoSmallGet(t *testing.T) {
	for name, sockets := range map[string]int64{"lanes move": 1000, "ten sockets": 10, "one socket": 1} {
		t.Run(name, func(t *testing.T) {
			overLink(t, branchOffice, func(t *testing.T, x *farNode) {
				if x.scheme != "margay+tls://" && name != "lanes move" {
					return // QUIC has one socket anyway
				}
				x.storeHistory()
				x.storeValues(map[string]int{"k": 100})
				x.createPatientQueue()
				var dials atomic.Int64
				c := x.connect(client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
					if dials.Add(1) > sockets {
						return nil, errors.New("no socket")
					}
					return x.dialThrough(ctx, address, x.buffered)
				}))
				check := holdClaimAndWill(t, x.Node, c)
				must(c.Cache("c").Get(t.Context(), "k"))(t)
				counts, stop := readMany(t, c, "history")
				defer stop()
				// The link needs 27 s for the first delivery of every replay, if none gets a second before.
				slowest := slowestGet(t, c, elapsed(45*time.Second))
				t.Logf("the slowest get took %v, with %d dials", slowest, dials.Load())
				if slowest > time.Second {
					t.Error("want at most a second")
				}
				check()
				// The emulated link is fair to any number of sockets. On a real one they lose packets, or fill its queue.
				if n := min(dials.Load(), sockets); n > manyLanes/2 {
					t.Errorf("%d sockets compete for the link", n)
				}
				if sockets > 1 && dials.Load() > 1 { // the lanes on the link share what one socket gets
					return
				}
				for i := range counts {
					if counts[i].Load() == 0 {
						t.Fatalf("replay %d has received nothing", i)
					}
				}
			})
		})
	}
}

// Over TLS, the gets would move to a socket, and TCP gives each socket the same share.
func TestManyReplaysYieldToALargerGetOverQUIC(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := &farNode{Node: b.Start(), t: t, up: netem.NewPath(1), down: netem.NewPath(2)}
		x.storeHistory()
		x.storeValues(map[string]int{"k": 48 << 10})
		x.setLink(branchOffice)
		c := x.connect()
		must(c.Cache("c").Get(t.Context(), "k"))(t)
		_, stop := readMany(t, c, "history")
		defer stop()
		slowest := slowestGet(t, c, elapsed(8*time.Second))
		t.Logf("the slowest get took %v", slowest)
		if slowest >= time.Second {
			t.Error("want less than a second")
		}
	})
}

// heldConn passes nothing before a time.
type heldConn struct {
	net.Conn
	until *atomic.Pointer[time.Time]
}

func (c heldConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	time.Sleep(time.Until(*c.until.Load()))
	return n, err
}

func (c heldConn) Write(p []byte) (int, error) {
	time.Sleep(time.Until(*c.until.Load()))
	return c.Conn.Write(p)
}

func TestConnectionOfManyLanesOutlastsAnOutageWithinItsIdleTimeout(t *testing.T) {
	const outage = 45 * time.Second
	overLink(t, netem.Link{Delay: 20 * time.Millisecond}, func(t *testing.T, x *farNode) {
		x.stream("slow", 1)
		x.createPatientQueue()
		near, host := x.Connect(), x.b.Network.NewHost()
		var until atomic.Pointer[time.Time]
		until.Store(new(time.Now()))
		c := x.ConnectFrom(host, client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			if !wait.Sleep(ctx, time.Until(*until.Load())) {
				return nil, ctx.Err()
			}
			return x.dialThrough(ctx, address, func(conn net.Conn) net.Conn { return heldConn{conn, &until} })
		}))
		check := holdClaimAndWill(t, x.Node, c)
		counts, stop := readMany(t, c, "slow")
		defer stop()
		time.Sleep(time.Second)

		x.b.Network.CutOff(host)
		until.Store(new(time.Now().Add(outage)))
		p := near.Publisher("slow")
		for i := range int(outage / time.Second) {
			p.PublishAsync(t.Context(), noiseRecord(i, 1000))
			time.Sleep(time.Second)
		}
		x.b.Network.Heal()
		time.Sleep(time.Minute) // QUIC's resends have backed off
		check()
		for i := range counts {
			if n := counts[i].Load(); n != int64(outage/time.Second) {
				t.Fatalf("subscription %d has %d records", i, n)
			}
		}
	}, func(c *node.Config) { c.Session.Idle = 2 * time.Minute })
}

// lateConn delivers nothing before a time, and sends as usual.
type lateConn struct{ heldConn }

func (c lateConn) Write(p []byte) (int, error) { return c.Conn.Write(p) }

// A Pong can be queued behind megabytes.
func TestDeliveriesAreASignOfLife(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		x := &farNode{Node: b.Start(), t: t, up: netem.NewPath(1), down: netem.NewPath(2)}
		x.OverTLS()
		x.setLink(netem.Link{Delay: time.Millisecond})
		x.stream("live", 1)
		x.createPatientQueue()
		near := x.Connect()
		var until atomic.Pointer[time.Time]
		until.Store(new(time.Now()))
		var dials atomic.Int64
		c := x.connect(client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
			return x.dialThrough(ctx, address, func(conn net.Conn) net.Conn {
				if dials.Add(1) > 1 {
					return conn
				}
				return lateConn{heldConn{x.buffered(conn), &until}}
			})
		}))
		check, p := holdClaimAndWill(t, x.Node, c), near.Publisher("live")
		_, stop := readMany(t, c, "live")
		defer stop()
		publish(t, p, noiseRecord(0, 64<<10)) // the lanes move
		time.Sleep(5 * time.Second)
		until.Store(new(time.Now().Add(40 * time.Second)))
		for i := range 21 {
			publish(t, p, noiseRecord(i, 2000))
			time.Sleep(2 * time.Second)
		}
		check()
	})
}

// watchedConn records when it last passed a byte.
type watchedConn struct {
	net.Conn
	read, wrote atomic.Int64 // Unix seconds
	closed      atomic.Bool
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.read.Store(time.Now().Unix())
	return n, err
}

func (c *watchedConn) Write(p []byte) (int, error) {
	c.wrote.Store(time.Now().Unix())
	return c.Conn.Write(p)
}

func (c *watchedConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// Proxies close silent sockets.
func TestNoSocketIsSilentForLong(t *testing.T) {
	Run(t, 1, func(t *testing.T, b *Bubble) {
		n, ctx := b.Start(func(c *node.Config) { c.Session.KeepAlive, c.Session.Idle = time.Minute, 3*time.Minute }), t.Context()
		n.OverTLS()
		b.Network.SetWeather(Weather{TCPDelay: time.Millisecond})
		n.createLog(control.PresetStream, "s", 1)
		n.createLog(control.PresetCache, "c", 1)
		n.createLog(control.PresetQueue, "q", 1)
		connect := func() (*client.Client, chan *watchedConn) {
			dialed := make(chan *watchedConn, 1000)
			return n.Connect(client.WithTCPConn(func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := b.Network.Dial(ctx, "tcp", address)
				if err != nil {
					return nil, err
				}
				watched := &watchedConn{Conn: conn}
				dialed <- watched
				return watched, nil
			})), dialed
		}
		reader, readerDials := connect()
		writer, writerDials := connect()
		counts, stop := readMany(t, reader, "s")
		defer stop()
		must(reader.Cache("c").Watch(ctx))(t)
		g := must(reader.Queue("q").Consume(ctx, "g"))(t)
		burst := func() {
			rec := noiseRecord(0, 100<<10)
			publish(t, writer.Publisher("s"), rec)
			must(writer.Cache("c").Put(ctx, "k", rec.Value))(t)
			must(writer.Cache("c").Get(ctx, "k"))(t)
			must(writer.Queue("q").Push(ctx, rec))(t)
			must(0, must(nextMessage(soon(t), g))(t).Ack(ctx))(t)
			time.Sleep(time.Second)
		}
		burst()

		all := func(dialed chan *watchedConn) (conns []*watchedConn) {
			for len(dialed) > 0 {
				conns = append(conns, <-dialed)
			}
			return conns
		}
		readers, writers := all(readerDials), all(writerDials)
		if len(readers) < manyLanes+3 || len(writers) < 3 {
			t.Fatalf("only %d and %d sockets", len(readers), len(writers))
		}
		for range 120 {
			time.Sleep(time.Second)
			oldest := time.Now().Unix() - 20
			for i, c := range readers {
				if c.closed.Load() || max(c.read.Load(), c.wrote.Load()) < oldest {
					t.Fatalf("the reader's socket %d has carried nothing for 20 s", i)
				}
			}
			for i, c := range writers {
				if !c.closed.Load() && max(c.read.Load(), c.wrote.Load()) < oldest {
					t.Fatalf("the writer's socket %d has carried nothing for 20 s", i)
				}
			}
		}
		burst()
		if counts[0].Load() != 2 || len(readerDials) > 0 {
			t.Errorf("the reader has %d of 2 records, after %d further dials", counts[0].Load(), len(readerDials))
		}
	})
}
