// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/quic-go/quic-go/testutils/simnet"
)

// helloCost is the virtual CPU time of one handshake on a slowServer.
const helloCost = 40 * time.Millisecond

// slowServer is a listener in virtual time that has one slow core.
type slowServer struct {
	*broker
	computed atomic.Int64 // handshakes
	dialing  Config       // settings of the clients over QUIC
	// connect dials from a new port. The connection is closed when the test ends.
	connect func(context.Context) (Conn, error)
}

// listenFunc starts the listener of a slowServer, and sets its connect.
type listenFunc func(*slowServer, *testing.T, *tls.Config, Config)

// onSlowServer runs a test over each transport.
func onSlowServer(t *testing.T, cfg Config, test func(*testing.T, *slowServer)) {
	for name, listen := range map[string]listenFunc{"quic": (*slowServer).listenQUIC, "tls": (*slowServer).listenTLS} {
		t.Run(name, func(t *testing.T) { onSlowServerOver(t, listen, cfg, test) })
	}
}

func onSlowServerOver(t *testing.T, listen listenFunc, cfg Config, test func(*testing.T, *slowServer)) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(2)) // the listener sizes itself by the real cores
	synctest.Test(t, func(t *testing.T) {
		server, client := identity(t)
		s, core := &slowServer{broker: &broker{tb: t, Client: client}}, make(chan struct{}, 1)
		server.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) {
			core <- struct{}{}
			time.Sleep(helloCost)
			s.computed.Add(1)
			<-core
			return nil, nil
		}
		listen(s, t, server, cfg)
		s.run(echo)
		test(t, s)
	})
}

// directNetwork delivers packets at once. Those to an unknown address are lost.
type directNetwork struct {
	simnet.PerfectRouter
	t     *testing.T
	ports atomic.Int64
}

func (n *directNetwork) SendPacket(p simnet.Packet) error {
	_ = n.PerfectRouter.SendPacket(p)
	return nil
}

func (n *directNetwork) socket() net.PacketConn {
	c := simnet.NewBlockingSimConn(&net.UDPAddr{IP: net.IPv4(10, 0, 0, 1).To4(), Port: int(n.ports.Add(1))}, n)
	n.t.Cleanup(func() { _ = c.Close() })
	return c
}

func (s *slowServer) listenQUIC(t *testing.T, server *tls.Config, cfg Config) {
	n := &directNetwork{t: t}
	var err error
	if s.Listener, err = ListenQUIC(n.socket(), server, cfg); err != nil {
		t.Fatal(err)
	}
	s.connect = func(ctx context.Context) (Conn, error) {
		pc := n.socket()
		c, err := DialQUIC(ctx, pc, s.Listener.Addr().String(), s.Client, s.dialing)
		if err != nil {
			_ = pc.Close()
			return nil, err
		}
		t.Cleanup(func() { _ = c.Close(0, "") })
		return c, nil
	}
}

// pipeListener accepts connections in memory.
type pipeListener struct {
	conns  chan net.Conn
	closed chan struct{}
}

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func (l pipeListener) Close() error {
	close(l.closed)
	return nil
}

func (l pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// dial joins two pipes, so that both sides can write at once.
func (l pipeListener) dial(context.Context, string) (net.Conn, error) {
	client, near := net.Pipe()
	server, far := net.Pipe()
	pass := func(to, from net.Conn) {
		_, _ = io.CopyBuffer(to, from, make([]byte, 4<<10))
		_ = to.Close()
	}
	go pass(near, far)
	go pass(far, near)
	l.conns <- server
	return client, nil
}

func (s *slowServer) listenTLS(t *testing.T, server *tls.Config, cfg Config) {
	l := pipeListener{make(chan net.Conn), make(chan struct{})}
	s.Listener = ListenTLS(l, server, cfg)
	s.connect = func(ctx context.Context) (Conn, error) {
		c, err := DialTLS(ctx, l.dial, "b1:7420", s.Client, Config{})
		if err == nil {
			t.Cleanup(func() { _ = c.Close(0, "") })
		}
		return c, err
	}
}

// visit dials with the given patience, and makes a request within another 6 s.
func (s *slowServer) visit(ctx context.Context, dialTimeout time.Duration) error {
	dialing, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	c, err := s.connect(dialing)
	if err != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(ctx, 6*time.Second)
	defer cancel()
	l, err := c.OpenLane(ctx)
	if err == nil {
		_, _, err = ask(l, 1, nil)
	}
	return err
}

// The clients dial for 2 s, and again after a pause of up to 1 s.
func TestCrowdIsAdmittedAtTheServersSpeed(t *testing.T) {
	onSlowServer(t, Config{}, func(t *testing.T, s *slowServer) {
		const clients = 200
		if err := s.visit(t.Context(), patience); err != nil {
			t.Fatal(err)
		}
		needed := clients * time.Duration(s.computed.Load()) * helloCost
		ctx, cancel := context.WithTimeout(t.Context(), needed*3/2)
		defer cancel()
		var crowd sync.WaitGroup
		var back atomic.Int64
		for i := range clients {
			crowd.Go(func() {
				rng := rand.New(rand.NewPCG(1, uint64(i)))
				for ctx.Err() == nil {
					if s.visit(ctx, 2*time.Second) == nil {
						back.Add(1)
						return
					}
					time.Sleep(time.Duration(rng.Int64N(int64(time.Second))))
				}
			})
		}
		crowd.Wait()
		if back.Load() != clients {
			t.Errorf("%d of %d clients are back after 1.5 times %v, and %d handshakes", back.Load(), clients, needed, s.computed.Load())
		}
	})
}

func TestHandshakesOfDepartedClientsAreDropped(t *testing.T) {
	onSlowServer(t, Config{}, func(t *testing.T, s *slowServer) {
		const clients = 150
		var crowd sync.WaitGroup
		for range clients {
			crowd.Go(func() { _ = s.visit(t.Context(), 110*time.Millisecond) })
		}
		crowd.Wait()
		if err := s.visit(t.Context(), time.Second); err != nil {
			t.Errorf("the client after them: %v", err)
		}
		time.Sleep(2 * clients * helloCost)
		// Over QUIC, only their silence shows that they have gone.
		if computed := s.computed.Load(); computed > clients/2 {
			t.Errorf("%d handshakes were computed", computed)
		}
	})
}

// slowWrites is a socket that is quicker to read than to write.
type slowWrites struct {
	net.PacketConn
	written *atomic.Int64
}

func (c slowWrites) WriteTo(p []byte, _ net.Addr) (int, error) {
	time.Sleep(100 * time.Microsecond)
	c.written.Add(1)
	return len(p), nil
}

func TestRestartedListenerResetsMostOfACrowdAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 500
		n, resets := &directNetwork{t: t}, new(atomic.Int64)
		b := listenOn(t, slowWrites{n.socket(), resets}, Config{ResetKey: &[32]byte{1}}, echo)
		burst := func() int64 {
			packet, from := make([]byte, resetSize+1), n.socket()
			packet[0] = 0x40 // a short header
			for range clients {
				_, _ = from.WriteTo(packet, b.Listener.Addr())
			}
			time.Sleep(time.Second)
			return resets.Swap(0)
		}
		if sent := burst(); sent < clients*3/4 {
			t.Errorf("%d of %d packets got a reset", sent, clients)
		}
		time.Sleep(time.Minute)
		if sent := burst(); sent > clients/10 {
			t.Errorf("the reader has waited for %d resets, although no earlier connection is left", sent)
		}
	})
}

// On a starved server, many handshakes end before its goroutine for Accept runs again.
func TestFinishedHandshakesWaitForAccept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients = 60
		server, client := identity(t)
		s := &slowServer{broker: &broker{tb: t, Client: client}}
		s.listenQUIC(t, server, Config{})
		var conns []Conn
		for range clients {
			c, err := s.connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			conns = append(conns, c)
		}
		time.Sleep(time.Second)
		s.run(echo)
		for i, c := range conns {
			l, err := c.OpenLane(t.Context())
			if err == nil {
				_, _, err = ask(l, 1, nil)
			}
			if err != nil {
				t.Fatalf("client %d: %v", i, err)
			}
		}
	})
}
