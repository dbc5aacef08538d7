// SPDX-License-Identifier: Apache-2.0

package bubble

import (
	"context"
	"net"
	"sync"
	"syscall"
)

// listener accepts connections in memory, because a real socket would stop virtual time. The death of
// a process ends them. Faults affect only those of [Network.Dialer] and [Node.ConnectFrom].
type listener struct {
	addr  net.Addr
	conns chan net.Conn
	ended chan struct{}
	once  sync.Once

	mu   sync.Mutex
	open []net.Conn
}

// Listen implements node.Sockets.
func (n *Network) Listen(_ context.Context, _, address string) (net.Listener, error) {
	at, err := n.bind(address)
	if err != nil {
		return nil, err
	}
	l := &listener{addr: net.TCPAddrFromAddrPort(at), conns: make(chan net.Conn), ended: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[at.String()] = l
	return l, nil
}

// Dial connects to the listener at an address.
func (n *Network) Dial(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	delay := n.weather.TCPDelay
	n.mu.Unlock()
	return n.connect(ctx, network, address, func(listener net.Addr) (near, far net.Conn) {
		if delay > 0 {
			return n.delayedPipe(listener, delay)
		}
		return net.Pipe()
	})
}

// connect passes one end of a new pipe to the listener at an address, and returns the other.
func (n *Network) connect(ctx context.Context, network, address string, pipe func(listener net.Addr) (near, far net.Conn)) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	refused := &net.OpError{Op: "dial", Net: network, Err: syscall.ECONNREFUSED}
	if l == nil {
		return nil, refused
	}
	near, far := pipe(l.addr)
	select {
	case l.conns <- far:
		return near, nil
	case <-l.ended:
		_ = near.Close() // never fails
		return nil, refused
	case <-ctx.Done():
		_ = near.Close()
		return nil, &net.OpError{Op: "dial", Net: network, Err: ctx.Err()}
	}
}

// DialSimulated is [Network.Dial], under the name that [margay.dev/node.Sockets] looks for.
func (n *Network) DialSimulated(ctx context.Context, network, address string) (net.Conn, error) {
	return n.Dial(ctx, network, address)
}

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		l.mu.Lock()
		defer l.mu.Unlock()
		l.open = append(l.open, c)
		return c, nil
	case <-l.ended:
		return nil, net.ErrClosed
	}
}

func (l *listener) Close() error {
	l.once.Do(func() { close(l.ended) })
	return nil
}

func (l *listener) Addr() net.Addr { return l.addr }

// kill ends the listener and every connection that it took, as the death of its process does.
func (l *listener) kill() {
	_ = l.Close()
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.open {
		_ = c.Close()
	}
}

func (n *Network) killListener(address string) {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l != nil {
		l.kill()
	}
}
