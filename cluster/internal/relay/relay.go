// SPDX-License-Identifier: Apache-2.0

package relay

import (
	"context"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"margay.dev/internal/netem"
	"margay.dev/wire/wait"
)

const (
	pollInterval = 10 * time.Millisecond
	dialTimeout  = 30 * time.Second
	udpIdle      = time.Minute // a flow ends if its sender is quiet for this long
	udpBacklog   = 4096        // a flow's datagrams that have not entered the path
	udpBuffer    = 8 << 20
	maxDatagram  = 64 << 10
	// tcpBuffer is small so that a sender soon feels the rate. It holds two segments of loopback.
	tcpBuffer = 128 << 10
)

// Serve relays the UDP and TCP ports of a running server. stop closes them and their flows, and waits
// for that. It may be called more than once.
func (n *Network) Serve(name string, pid int, ports []int) (stop func(), err error) {
	n.mu.Lock()
	n.names[pid] = name
	n.mu.Unlock()
	ctx, cancel := context.WithCancel(context.Background())
	running := new(sync.WaitGroup)
	stop = sync.OnceFunc(func() {
		cancel()
		running.Wait()
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.names, pid)
	})
	for _, port := range ports {
		r := &relay{network: n, server: func() string { return name }, port: port, target: Hidden(port), running: running}
		if err := r.listen(ctx); err != nil {
			stop()
			return nil, err
		}
	}
	return stop, nil
}

// Forward is like [Network.Serve] for a server that listens at another port of 127.0.0.1, and dials no
// relay. name returns the server's current name, for each new flow.
func (n *Network) Forward(name func() string, port, target int) (stop func(), err error) {
	ctx, cancel := context.WithCancel(context.Background())
	r := &relay{network: n, server: name, port: port, target: public(target), running: new(sync.WaitGroup)}
	stop = func() {
		cancel()
		r.running.Wait()
	}
	if err := r.listen(ctx); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// relay serves one port.
type relay struct {
	network *Network
	server  func() string
	target  netip.AddrPort // where the server listens
	port    int
	running *sync.WaitGroup // all goroutines of the server's relays
}

// closeAtEnd closes a socket when ctx ends, which interrupts its reads and writes.
func (r *relay) closeAtEnd(ctx context.Context, socket io.Closer) {
	r.running.Go(func() {
		<-ctx.Done()
		_ = socket.Close() // its peer sees any failure
	})
}

func (r *relay) listen(ctx context.Context) error {
	tcp, err := net.ListenTCP("tcp4", net.TCPAddrFromAddrPort(public(r.port)))
	if err != nil {
		return err
	}
	r.closeAtEnd(ctx, tcp)
	r.network.register(r.port, tcp)
	udp, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(public(r.port)))
	if err != nil {
		return err
	}
	r.closeAtEnd(ctx, udp)
	r.running.Go(func() { r.acceptTCP(ctx, tcp) })
	r.running.Go(func() { r.acceptUDP(ctx, udp) })
	return udp.SetReadBuffer(udpBuffer)
}

func (r *relay) acceptTCP(ctx context.Context, listener *net.TCPListener) {
	for ctx.Err() == nil {
		conn, err := listener.AcceptTCP()
		if err != nil {
			wait.Sleep(ctx, pollInterval) // closed, or out of descriptors
			continue
		}
		r.running.Go(func() { r.relayTCP(ctx, conn) })
	}
}

func (r *relay) relayTCP(ctx context.Context, near *net.TCPConn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	r.closeAtEnd(ctx, near)
	opened := time.Now()
	setDeaf(near, false) // it inherits the listener's filter if the silence began during its handshake
	sender, err := r.network.sender("tcp", near.RemoteAddr().(*net.TCPAddr).AddrPort(), r.port)
	if err != nil {
		return
	}
	in, out := r.network.Path(sender, r.server()), r.network.Path(r.server(), sender)
	// The kernel has completed the handshake at once, so the first bytes pay for its round trip.
	wait.Sleep(ctx, in.Link().Delay+out.Link().Delay)
	r.awaitHeal(ctx, sender)
	far, err := (&net.Dialer{Timeout: dialTimeout}).DialTCP(ctx, "tcp4", netip.AddrPort{}, r.target)
	if err != nil {
		return
	}
	r.closeAtEnd(ctx, far)
	forward, back := in.Stream, out.Stream
	if r.network.betweenBrokers(sender, r.server(), r.port) {
		forward, back = in.UnclampedStream, out.UnclampedStream
	}
	var both sync.WaitGroup
	both.Go(func() {
		r.stream(ctx, forward, far, near, func() {
			r.awaitRelease(ctx, opened)
			r.awaitHeal(ctx, sender)
		})
	})
	both.Go(func() { r.stream(ctx, back, near, far, func() { r.awaitHeal(ctx, sender) }) })
	both.Wait()
}

// stream relays one direction of a connection. A failure leaves the other direction to end by itself,
// because it may still hold the last response. gate blocks while no data may pass.
func (r *relay) stream(ctx context.Context, pass func(context.Context, io.Writer, io.Reader) error, dst, src *net.TCPConn, gate func()) {
	_ = src.SetReadBuffer(tcpBuffer) // fails only if it is closed
	var writeErr error
	err := pass(ctx, writerFunc(func(data []byte) (n int, _ error) {
		gate()
		n, writeErr = dst.Write(data)
		return n, writeErr
	}), src)
	gate()
	if writeErr != nil || errors.Is(err, io.EOF) {
		_ = dst.CloseWrite() // the receiver may have gone
	} else {
		_ = dst.Close() // the sender has reset the connection
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// awaitHeal blocks while the port is silent or the sender is cut off.
func (r *relay) awaitHeal(ctx context.Context, sender string) {
	for (r.network.Silent(r.port) || r.network.isCut(sender)) && ctx.Err() == nil {
		wait.Sleep(ctx, pollInterval)
	}
}

// awaitRelease blocks while a flow is held.
func (r *relay) awaitRelease(ctx context.Context, opened time.Time) {
	for r.network.holds(r.port, opened) && ctx.Err() == nil {
		wait.Sleep(ctx, pollInterval)
	}
}

func (r *relay) acceptUDP(ctx context.Context, near *net.UDPConn) {
	var flows sync.Map // the backlog of each sender's address; each flow also needs a descriptor
	buf := make([]byte, maxDatagram)
	for ctx.Err() == nil {
		n, from, err := near.ReadFromUDPAddrPort(buf)
		if err != nil || r.network.Silent(r.port) {
			continue
		}
		flow, _ := flows.Load(from)
		backlog, known := flow.(chan []byte)
		if !known {
			backlog = make(chan []byte, udpBacklog)
			flows.Store(from, backlog)
			r.running.Go(func() {
				defer flows.Delete(from)
				r.relayUDP(ctx, near, from, backlog)
			})
		}
		select {
		case backlog <- slices.Clone(buf[:n]):
		default: // lost, as at a full socket
		}
	}
}

// relayUDP serves one sender. After a failure, the sender's next datagram starts a new flow.
func (r *relay) relayUDP(ctx context.Context, near *net.UDPConn, from netip.AddrPort, backlog <-chan []byte) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	opened := time.Now()
	sender, err := r.network.sender("udp", from, r.port)
	if err != nil {
		return
	}
	far, err := net.DialUDP("udp4", nil, net.UDPAddrFromAddrPort(r.target))
	if err != nil {
		return
	}
	r.closeAtEnd(ctx, far)
	_ = far.SetReadBuffer(udpBuffer) // fails only if it is closed

	r.running.Go(func() {
		defer cancel()
		_, _ = r.network.Path(r.server(), sender).Packets(ctx, netem.UDPHeaders, r.responses(far), func(data []byte) error {
			if r.network.isCut(sender) {
				return nil
			}
			_, err := near.WriteToUDPAddrPort(data, from)
			return err
		})
	})
	idle := time.AfterFunc(udpIdle, cancel)
	defer idle.Stop()
	next := func() ([]byte, error) {
		select {
		case data := <-backlog:
			idle.Reset(udpIdle)
			r.awaitRelease(ctx, opened)
			return data, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	_, _ = r.network.Path(sender, r.server()).Packets(ctx, netem.UDPHeaders, next, func(data []byte) error {
		if !r.network.isCut(sender) {
			_, _ = far.Write(data) // lost if the server does not listen yet
		}
		return nil
	})
}

// responses returns a function that reads the server's next datagram.
func (r *relay) responses(far *net.UDPConn) func() ([]byte, error) {
	buf := make([]byte, maxDatagram)
	return func() ([]byte, error) {
		for {
			n, err := far.Read(buf)
			switch {
			case errors.Is(err, syscall.ECONNREFUSED): // the server does not listen yet
			case err != nil:
				return nil, err
			case !r.network.Silent(r.port):
				return slices.Clone(buf[:n]), nil
			}
		}
	}
}
