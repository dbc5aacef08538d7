// SPDX-License-Identifier: Apache-2.0

package session

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"sync"
	"sync/atomic"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// Listener accepts connections.
type Listener interface {
	// Accept waits for the next connection whose handshake is complete.
	Accept(ctx context.Context) (Conn, error)
	Addr() net.Addr
	// Close stops listening, closes every connection with [code.ShuttingDown], and waits for their
	// goroutines. It does not close the caller's [net.PacketConn].
	Close() error
}

// Conn is a connection. Its owner must call Close to free its resources, even after a failure.
type Conn interface {
	// OpenLane opens a lane. It blocks while the connection is at the peer's lane limit. The peer
	// learns of the lane with its first frame.
	OpenLane(ctx context.Context) (*Lane, error)
	// AcceptLane waits for the peer to open a lane.
	AcceptLane(ctx context.Context) (*Lane, error)
	// SetMaxFrame limits the size of the frame bodies that the connection's lanes accept from now
	// on. The limit starts at [wire.MaxFrameBeforeAuth]. Both sides raise it after authentication.
	SetMaxFrame(n uint32)
	// Close ends the connection and sends c and msg to the peer. Code 0 means a normal close. Data
	// in flight is lost. Close waits for the goroutines of the connection and its lanes.
	Close(c code.Code, msg string) error
	// Done is closed when the connection has ended, for any reason.
	Done() <-chan struct{}
	// Err returns nil while the connection is open, and afterwards the cause as a [*code.Error].
	Err() error
	RemoteAddr() net.Addr
	LocalAddr() net.Addr
}

// shared is the state that the lanes of one connection share.
type shared struct {
	cfg      Config
	maxFrame atomic.Uint32
	link     link
	progress progress

	mu      sync.Mutex
	closed  bool
	writers sync.WaitGroup
}

// link is the part of a transport's connection that a lane uses.
type link interface {
	// abort ends the connection without waiting: the peer broke the protocol, or the path is broken.
	abort(c code.Code, msg string)
}

func newShared(cfg Config, l link) *shared {
	s := &shared{cfg: cfg, link: l}
	s.maxFrame.Store(wire.MaxFrameBeforeAuth)
	return s
}

// spawn starts a goroutine that Close waits for, unless the connection is closed.
func (s *shared) spawn(run func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return false
	}
	s.writers.Go(run)
	return true
}

// wait prevents new goroutines and waits for the running ones.
func (s *shared) wait() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.writers.Wait()
}

// PeerCertificate returns the leaf certificate of the other side of c, a dialed or accepted
// connection. It returns nil unless crypto/tls verified that certificate against RootCAs or
// ClientCAs. A check made only in a VerifyConnection callback does not count.
func PeerCertificate(c Conn) *x509.Certificate {
	switch c := c.(type) {
	case *quicConn:
		return verifiedLeaf(c.conn.ConnectionState().TLS)
	case *tlsConn:
		return c.peer
	}
	return nil
}

// SocketReads returns a count that rises whenever bytes are read from the lane's own TCP connection, even
// if they complete no TLS record. It is zero while the lane has no such connection.
func (l *Lane) SocketReads() uint64 {
	s, overTLS := l.stream.(*tlsStream)
	if !overTLS {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.raw == nil {
		return 0
	}
	return s.raw.reads.Load()
}

func verifiedLeaf(s tls.ConnectionState) *x509.Certificate {
	if len(s.VerifiedChains) == 0 {
		return nil
	}
	return s.VerifiedChains[0][0]
}
