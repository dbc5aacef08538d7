// SPDX-License-Identifier: Apache-2.0

package raftdb

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"margay.dev/controlplane/internal/trust"
	"margay.dev/wire/wait"
)

// upgraded is the whole response that turns an HTTP connection into a Raft stream.
const upgraded = "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: margay-raft\r\n\r\n"

// raftAddress includes the id, because Raft dials by address alone.
func (m Member) raftAddress() raft.ServerAddress { return raft.ServerAddress(m.ID + "@" + m.Address) }

func parseAddress(a raft.ServerAddress) (m Member) {
	m.ID, m.Address, _ = strings.Cut(string(a), "@")
	return m
}

// streamAddress implements net.Addr.
type streamAddress string

func (streamAddress) Network() string  { return "tcp" }
func (a streamAddress) String() string { return string(a) }

// streams carries Raft's messages over upgraded HTTP connections. It implements raft.StreamLayer.
type streams struct {
	o        Options
	gate     *gate
	book     *addressBook
	accepted chan net.Conn
	closed   chan struct{}

	mu   sync.Mutex
	open map[*stream]bool // nil once closed
}

type stream struct {
	net.Conn
	of   *streams
	peer trust.Peer
}

func (c *stream) Close() error {
	c.of.mu.Lock()
	delete(c.of.open, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

func newStreams(o Options, g *gate, book *addressBook) *streams {
	return &streams{o: o, gate: g, book: book, accepted: make(chan net.Conn), closed: make(chan struct{}), open: map[*stream]bool{}}
}

func (s *streams) era() uint64 { return s.gate.machine.currentEra() }

// track takes ownership of a connection.
func (s *streams) track(conn net.Conn, peer trust.Peer) (net.Conn, error) {
	c := &stream{conn, s, peer}
	s.mu.Lock()
	closed := s.open == nil
	if !closed {
		s.open[c] = true
	}
	s.mu.Unlock()
	if closed {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	// The member may have been removed before the connection was tracked.
	if err := s.gate.roll().Refutes(peer); err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return c, nil
}

// closeRefuted closes the connections of the processes that are no longer members.
func (s *streams) closeRefuted(roll trust.Roll) {
	var refuted []*stream
	s.mu.Lock()
	for c := range s.open {
		if roll.Refutes(c.peer) != nil {
			refuted = append(refuted, c)
		}
	}
	s.mu.Unlock()
	for _, c := range refuted {
		_ = c.SetDeadline(time.Now()) // so that closing does not wait for a blocked write
		_ = c.Close()                 // nothing more is owed to it
	}
}

func (s *streams) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	go func() { // ends with ctx
		select {
		case <-s.closed:
			cancel()
		case <-ctx.Done():
		}
	}()
	m := s.book.resolve(to)
	conn, err := s.connect(ctx, m)
	if err != nil {
		s.book.noteFailure(m)
		return nil, err
	}
	return &patientConn{Conn: conn}, nil
}

func (s *streams) connect(ctx context.Context, to Member) (net.Conn, error) {
	dialed, err := s.gate.dial(ctx, to.Address)
	if err != nil {
		return nil, err
	}
	conn, err := s.track(dialed.Conn, dialed.peer)
	if err != nil {
		return nil, err
	}
	if err := s.upgrade(ctx, conn, to.raftAddress()); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return conn, nil
}

func (s *streams) upgrade(ctx context.Context, conn net.Conn, to raft.ServerAddress) error {
	r, err := newRequest(ctx, to, streamPath, s.era(), nil)
	if err != nil {
		return err
	}
	s.gate.describe(r.Header)
	deadline, _ := ctx.Deadline()
	if err := errors.Join(conn.SetDeadline(deadline), r.Write(conn)); err != nil {
		return err
	}
	reply := make([]byte, len(upgraded))
	if _, err := io.ReadFull(conn, reply); err != nil {
		return err
	}
	if string(reply) != upgraded {
		status, _, _ := strings.Cut(string(reply), "\r")
		return fmt.Errorf("%s refused the stream: %q", to, status)
	}
	return conn.SetDeadline(time.Time{})
}

// accept hands a request's connection to Raft.
//
// It refuses a caller of an earlier era. Voters that were given up for lost still have a majority
// among themselves, and must not depose the leader that replaced them. They receive its snapshot,
// and with it the era.
func (s *streams) accept(w http.ResponseWriter, from trust.Peer, era uint64) {
	if era < s.era() {
		http.Error(w, "the catalog was recovered without the caller", http.StatusConflict)
		return
	}
	conn, _, err := http.NewResponseController(w).Hijack() // the caller sends nothing until the response
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	if conn, err = s.track(conn, from); err != nil {
		return
	}
	// The era may have changed before the connection was tracked.
	if _, err := io.WriteString(conn, upgraded); err != nil || era < s.era() {
		_ = conn.Close() // the caller dials again
		return
	}
	select {
	case s.accepted <- conn:
	case <-s.closed:
	}
}

func (s *streams) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.closed:
		time.Sleep(retryPause) // Raft calls again at once until it has stopped too
		return nil, net.ErrClosed
	}
}

func (s *streams) Addr() net.Addr { return streamAddress(s.o.Self.raftAddress()) }

// disconnect closes all connections. Their users dial again.
func (s *streams) disconnect() { s.replace(map[*stream]bool{}) }

func (s *streams) Close() error {
	s.replace(nil)
	return nil
}

func (s *streams) replace(open map[*stream]bool) {
	s.mu.Lock()
	old := s.open
	if old != nil {
		s.open = open
	}
	s.mu.Unlock()
	for c := range old {
		_ = c.SetDeadline(time.Now()) // so that closing does not wait for a blocked write
		_ = c.Conn.Close()            // nothing is left to send
	}
	if old != nil && open == nil {
		close(s.closed)
	}
}

const (
	// Each wait.Step of a request adds stepTime to its deadline. The time accumulates, because the written
	// bytes may still be in the socket's buffer when the wait for the response begins.
	stepTime = 2 * time.Second
	// maxSavedTime bounds that, and thus the wait for a member that stalls during a large request.
	maxSavedTime = 30 * time.Second
)

// patientConn extends a request's deadline as it is written. Raft sets one deadline for a whole batch of
// entries or a snapshot, and would repeat for ever one that the link cannot carry in that time. Only one
// goroutine uses a connection at a time, because pipelining is off.
type patientConn struct {
	net.Conn
	deadline time.Time
	pending  int // bytes since the deadline was set
}

func (c *patientConn) SetDeadline(t time.Time) error {
	c.deadline = t
	c.pending = 0
	return c.Conn.SetDeadline(t)
}

func (c *patientConn) Write(p []byte) (written int, _ error) {
	for part := range slices.Chunk(p, wait.Step) {
		n, err := c.Conn.Write(part)
		written += n
		c.pending += n
		if err == nil && c.pending >= wait.Step && time.Until(c.deadline) < maxSavedTime && !c.deadline.IsZero() {
			err = c.SetDeadline(c.deadline.Add(stepTime))
		}
		if err != nil {
			return written, err
		}
	}
	return written, nil
}
