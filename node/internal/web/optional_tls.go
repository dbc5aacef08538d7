// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"
	"time"
)

// tlsHandshake is the first byte from a TLS client. No HTTP method begins with it.
const tlsHandshake = 0x16

// ServeOptionalTLS is like [http.Server.Serve], but each client chooses between TLS and plain HTTP. A
// loopback port needs both: any program may own it while the node is down, so a client with a stored key must
// verify the server, whereas curl and browsers lack the CA.
//
// Each connection has a goroutine until its first byte, so l must limit their number.
func ServeOptionalTLS(s *http.Server, l net.Listener, cfg *tls.Config) error {
	s.TLSConfig = cfg.Clone()
	s.TLSConfig.NextProtos = []string{"h2", "http/1.1"} // Serve enables HTTP/2 only if it is listed
	ctx, cancel := context.WithCancel(context.Background())
	o := &optionalTLS{
		Listener: l,
		tls:      s.TLSConfig.Clone(), // Serve modifies the server's
		timeout:  s.ReadHeaderTimeout,
		results:  make(chan accepted),
		closed:   ctx.Done(),
		cancel:   cancel,
	}
	o.running.Go(func() { o.acceptAll(ctx) })
	defer o.running.Wait()
	return s.Serve(o) // it closes o
}

// optionalTLS is a listener that returns a connection once its first byte has arrived.
type optionalTLS struct {
	net.Listener
	tls     *tls.Config
	timeout time.Duration // time allowed for the first byte
	results chan accepted
	closed  <-chan struct{}
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// accepted is a result of Accept.
type accepted struct {
	conn net.Conn
	err  error
}

func (o *optionalTLS) Accept() (net.Conn, error) {
	select {
	case a := <-o.results:
		return a.conn, a.err
	case <-o.closed:
		return nil, net.ErrClosed
	}
}

func (o *optionalTLS) Close() error {
	o.cancel()
	return o.Listener.Close()
}

// deliver waits for a call of Accept. It returns false if the listener closes first.
func (o *optionalTLS) deliver(a accepted) bool {
	select {
	case o.results <- a:
		return true
	case <-o.closed:
		return false
	}
}

func (o *optionalTLS) acceptAll(ctx context.Context) {
	for {
		conn, err := o.Listener.Accept()
		if err == nil {
			o.running.Go(func() { o.admit(ctx, conn) }) // a silent client must not delay the others
			continue
		}
		if !o.deliver(accepted{err: err}) { // the server backs off, or closes the listener
			return
		}
	}
}

func (o *optionalTLS) admit(ctx context.Context, conn net.Conn) {
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() }) // it ends the wait for the first byte
	chosen, err := o.chooseProtocol(conn)
	stop()
	if err != nil || !o.deliver(accepted{conn: chosen}) {
		_ = conn.Close() // nothing was written
	}
}

func (o *optionalTLS) chooseProtocol(conn net.Conn) (net.Conn, error) {
	if err := conn.SetReadDeadline(time.Now().Add(o.timeout)); err != nil {
		return nil, err
	}
	first := make([]byte, 1)
	if _, err := io.ReadFull(conn, first); err != nil {
		return nil, err
	}
	var chosen net.Conn = &rewound{Conn: conn, unread: first}
	if first[0] == tlsHandshake {
		chosen = tls.Server(chosen, o.tls)
	}
	return chosen, conn.SetReadDeadline(time.Time{})
}

// rewound is a connection whose first bytes are read again.
type rewound struct {
	net.Conn
	unread []byte
}

func (r *rewound) Read(p []byte) (int, error) {
	if len(r.unread) == 0 {
		return r.Conn.Read(p)
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}
