// SPDX-License-Identifier: Apache-2.0

package session

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// pipeDelay is the one-way delay of a pipedBroker's sockets.
const pipeDelay = 10 * time.Millisecond

// pipedBroker is a TLS listener in virtual time.
type pipedBroker struct {
	*broker
	pipes pipeListener
	// onDial, if set, may delay, fail or change each socket after the first.
	onDial func(*delayedConn) error
	dials  atomic.Int64
	copies sync.WaitGroup
}

func overPipes(t *testing.T, cfg Config, serve func(Conn, *Lane), test func(*testing.T, *pipedBroker)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		server, client := identity(t)
		b := &pipedBroker{pipes: pipeListener{make(chan net.Conn), make(chan struct{})}}
		t.Cleanup(b.copies.Wait)
		b.broker = &broker{tb: t, Client: client, Listener: ListenTLS(b.pipes, server, cfg)}
		b.transport.dial = func(ctx context.Context, _ string, _ *tls.Config, cfg Config) (Conn, error) {
			return DialTLS(ctx, b.dialPipe, "b1:7420", client, cfg)
		}
		b.run(serve)
		test(t, b)
	})
}

// delayedConn is the client's end of a socket.
type delayedConn struct {
	net.Conn
	up, down atomic.Int64 // the delay in each direction
}

func (b *pipedBroker) dialPipe(context.Context, string) (net.Conn, error) {
	client, near := net.Pipe()
	server, far := net.Pipe()
	c := &delayedConn{Conn: client}
	c.up.Store(int64(pipeDelay))
	c.down.Store(int64(pipeDelay))
	if b.dials.Add(1) > 1 && b.onDial != nil {
		if err := b.onDial(c); err != nil {
			return nil, err
		}
	}
	select {
	case b.pipes.conns <- server:
	case <-b.pipes.closed:
		return nil, errConnRefused
	}
	b.delay(far, near, &c.up)
	b.delay(near, far, &c.down)
	return c, nil
}

func (b *pipedBroker) delay(to, from net.Conn, delay *atomic.Int64) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan chunk, 256)
	b.copies.Go(func() {
		defer close(inFlight)
		buf := make([]byte, recordSize)
		for {
			n, err := from.Read(buf)
			if err != nil {
				return
			}
			inFlight <- chunk{bytes.Clone(buf[:n]), time.Now().Add(time.Duration(delay.Load()))}
		}
	})
	b.copies.Go(func() {
		defer to.Close()
		for c := range inFlight {
			time.Sleep(time.Until(c.due))
			_, _ = to.Write(c.data)
		}
	})
}

// sockets returns the listener's open sockets, once those in flight have arrived.
func (b *pipedBroker) sockets() int {
	time.Sleep(time.Second)
	l := b.Listener.(*tlsListener)
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sockets
}

// numbered returns the nth frame of a test. Sizes and contents vary with n.
func numbered(n int) (head, body []byte) {
	rng := rand.New(rand.NewPCG(uint64(n), 0))
	body = make([]byte, rng.IntN(6000))
	for i := range body {
		body[i] = byte(n + i/7)
	}
	return wire.AppendHeader(nil, wire.Header{Type: wire.TypePing, Size: uint32(len(body)), Corr: uint64(n)}), body
}

// sendNumbered sends a frame each millisecond, and then finishes. It stops at an error.
func sendNumbered(l *Lane, frames int) {
	for n := range frames {
		if err := l.Write(numbered(n)); err != nil {
			return
		}
		time.Sleep(time.Millisecond)
	}
	_ = l.CloseWrite()
}

// readNumbered checks each frame, and returns their number and what ended them.
func readNumbered(t *testing.T, l *Lane) (int, error) {
	for n := 0; ; n++ {
		h, err := l.ReadHeader()
		if err != nil {
			return n, err
		}
		got, err := l.AppendBody(nil)
		if err != nil {
			return n, err
		}
		if _, want := numbered(n); h.Corr != uint64(n) || !bytes.Equal(got, want) {
			t.Errorf("frame %d: got number %d with %d bytes", n, h.Corr, len(got))
			return n, code.Internal
		}
	}
}

// received is the result of readNumbered.
type received struct {
	frames int
	err    error
}

func (r received) whole(frames int) bool { return r.frames == frames && errors.Is(r.err, io.EOF) }

// exchange sends and reads numbered frames concurrently. The reader starts after lag.
func exchange(t *testing.T, l *Lane, frames int, lag time.Duration) received {
	var sender sync.WaitGroup
	sender.Go(func() { sendNumbered(l, frames) })
	time.Sleep(lag)
	n, err := readNumbered(t, l)
	if !errors.Is(err, io.EOF) {
		l.Reset(code.Cancelled)
	}
	sender.Wait()
	_ = l.Close()
	return received{n, err}
}

// exchangeCase is one lane on which both sides send numbered frames.
type exchangeCase struct {
	server   Config
	up, down int           // frames
	lag      time.Duration // delay before both readers start
	onDial   func(*delayedConn) error
	during   func(*pipedBroker, Conn, *Lane) // runs concurrently with the exchange
	check    func(t *testing.T, b *pipedBroker, c Conn, atServer, atClient received)
}

func (x exchangeCase) run(t *testing.T) {
	t.Helper()
	var atServer chan received
	serve := func(_ Conn, l *Lane) { atServer <- exchange(t, l, x.down, x.lag) }
	overPipes(t, x.server, serve, func(t *testing.T, b *pipedBroker) {
		atServer = make(chan received, 1)
		b.onDial = x.onDial
		c := b.connect(Config{})
		l := open(t, c)
		var fault sync.WaitGroup
		if x.during != nil {
			fault.Go(func() { x.during(b, c, l) })
		}
		atClient := exchange(t, l, x.up, x.lag)
		fault.Wait()
		x.check(t, b, c, <-atServer, atClient)
	})
}

// wantWhole expects all frames, the given number of dials, and no socket left but the link.
func (x exchangeCase) wantWhole(t *testing.T, dials int64) {
	t.Helper()
	x.check = func(t *testing.T, b *pipedBroker, c Conn, atServer, atClient received) {
		if !atServer.whole(x.up) || !atClient.whole(x.down) {
			t.Errorf("the server got %+v of %d frames, and the client %+v of %d", atServer, x.up, atClient, x.down)
		}
		time.Sleep(time.Minute)
		if n := b.sockets(); n != 1 || c.Err() != nil || (dials > 0 && b.dials.Load() != dials) {
			t.Errorf("%d sockets are left of %d, want 1 of %d; the connection: %v", n, b.dials.Load(), dials, c.Err())
		}
	}
	x.run(t)
}

// The counts put each side's Finish before, inside and after the move. With a lag, the link's bytes are
// still unread when the socket's arrive.
func TestMoveKeepsFramesInOrder(t *testing.T) {
	for _, lag := range []time.Duration{0, time.Second} {
		for _, frames := range []int{0, 3, 15, 25, 35, 45, 60, 150} {
			t.Run(fmt.Sprint(frames, " frames, lag ", lag), func(t *testing.T) {
				exchangeCase{up: frames, down: 150, lag: lag}.wantWhole(t, 2)
				exchangeCase{up: 150, down: frames, lag: lag}.wantWhole(t, 2)
				exchangeCase{up: frames, down: frames, lag: lag}.wantWhole(t, 0)
			})
		}
	}
}

func TestLaneStaysOnTheLinkWithoutASocket(t *testing.T) {
	for name, x := range map[string]exchangeCase{
		"the dial fails":     {onDial: func(*delayedConn) error { return errConnRefused }},
		"the server refuses": {server: Config{MaxSockets: 1}},
		"the socket is mute": {onDial: func(c *delayedConn) error {
			c.up.Store(int64(20 * time.Second))
			return nil
		}},
	} {
		t.Run(name, func(t *testing.T) {
			x.up, x.down = 150, 150
			x.wantWhole(t, 2)
		})
	}
}

// The server accepts the first socket, but the client has abandoned it when the response arrives. The lane
// continues on the link, and moves once the server has dropped that socket.
func TestLateSocketIsNotUsed(t *testing.T) {
	var accepted chan *Lane
	overPipes(t, Config{}, func(c Conn, l *Lane) {
		accepted <- l
		echo(c, l)
	}, func(t *testing.T, b *pipedBroker) {
		accepted = make(chan *Lane, 1)
		b.onDial = func(c *delayedConn) error {
			if b.dials.Load() == 2 {
				time.AfterFunc(5*pipeDelay/2, func() { c.down.Store(int64(15 * time.Second)) })
			}
			return nil
		}
		l := open(t, b.connect(Config{}))
		defer l.Close()
		for n := range 150 {
			body := bytes.Repeat([]byte{byte(n)}, 10_000)
			if _, got, err := ask(l, 1, body); err != nil || !bytes.Equal(got, body) {
				t.Fatalf("request %d: %d bytes, %v", n, len(got), err)
			}
			time.Sleep(time.Second / 2)
		}
		if n := b.sockets(); !hasMoved(l) || !hasMoved(<-accepted) || n != 2 || b.dials.Load() < 4 {
			t.Errorf("moved: %v, with %d sockets after %d dials", hasMoved(l), n, b.dials.Load())
		}
	})
}

func hasMoved(l *Lane) bool {
	s := l.stream.(*tlsStream)
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link.moved
}

// Each fault strikes at every half step, from before the dial until after both Moved messages. A reader
// may then get only some frames, but they are the first ones, and an error follows them.
func TestFaultAtEachStepOfAMove(t *testing.T) {
	const frames = 120
	var socket atomic.Pointer[delayedConn]
	for name, fault := range map[string]func(*pipedBroker, Conn, *Lane){
		"client resets": func(_ *pipedBroker, _ Conn, l *Lane) { l.Reset(code.Cancelled) },
		"client closes": func(_ *pipedBroker, c Conn, _ *Lane) { _ = c.Close(0, "") },
		"server resets": func(b *pipedBroker, c Conn, _ *Lane) { b.serverStream(c).Cancel(code.SlowConsumer) },
		"server closes": func(b *pipedBroker, c Conn, _ *Lane) { _ = b.serverStream(c).conn.Close(0, "") },
		"socket breaks": func(*pipedBroker, Conn, *Lane) {
			if c := socket.Load(); c != nil {
				_ = c.Close()
			}
		},
	} {
		for at := 3 * pipeDelay / 2; at < 9*pipeDelay; at += pipeDelay / 2 {
			t.Run(fmt.Sprint(name, " at ", at), func(t *testing.T) {
				socket.Store(nil)
				x := exchangeCase{up: frames, down: frames}
				x.onDial = func(c *delayedConn) error {
					socket.Store(c)
					return nil
				}
				x.during = func(b *pipedBroker, c Conn, l *Lane) {
					time.Sleep(at)
					fault(b, c, l)
				}
				x.check = func(t *testing.T, b *pipedBroker, c Conn, atServer, atClient received) {
					for _, r := range []received{atServer, atClient} {
						if (errors.Is(r.err, io.EOF) && !r.whole(frames)) || errors.Is(r.err, code.Protocol) {
							t.Errorf("got %+v of %d frames", r, frames)
						}
					}
					time.Sleep(2 * lingerFor)
					want := 1
					if name == "client closes" || name == "server closes" {
						want = 0
					}
					if n := b.sockets(); n != want {
						t.Errorf("%d sockets are left, want %d; the connection: %v", n, want, c.Err())
					}
				}
				x.run(t)
			})
		}
	}
}

// serverStream returns the other end of a connection's first lane.
func (b *pipedBroker) serverStream(c Conn) *tlsStream {
	l := b.Listener.(*tlsListener)
	l.mu.Lock()
	server := l.sessions[c.(*tlsConn).id]
	l.mu.Unlock()
	server.state.Lock()
	defer server.state.Unlock()
	return server.lanes[1]
}
