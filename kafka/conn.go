// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/fetch"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/memory"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/kafka/internal/user"
)

const (
	maxPending = 64 // requests of a connection that await their response
	// idleTimeout is Kafka's default. Clients close idle connections earlier.
	idleTimeout = 10 * time.Minute
	// transferTimeout limits the time for each transferStep of a request that has begun, or of a response.
	transferTimeout = 30 * time.Second
	// transferStep is large, because each one costs a system call.
	transferStep = 256 << 10
	// closeGrace is how long a closing connection may take to send the responses that are ready.
	closeGrace = 250 * time.Millisecond
)

// conn is one Kafka connection. It has two goroutines. The reader decodes requests, performs the
// login and submits produced batches, so that those are pipelined. The responder handles all other
// requests, and sends the responses in the order of the requests.
type conn struct {
	srv    *Server
	socket net.Conn
	in     *bufio.Reader
	queue  chan pending // requests that the reader has passed to the responder, in their order
	budget *memory.Budget
	// stop closes the connection. A cause that wraps errLogin or [protocol.ErrRefused] is logged.
	stop context.CancelCauseFunc
	// running holds the goroutines that end with the connection's context.
	running   sync.WaitGroup
	finishing finishing
	places    places
	// suspension holds back requests while the native connection has no valid token.
	suspension *link.Suspension

	login loginState // owned by the reader, except for its atomic fields
	user  *user.User // completed by the login, before any handler runs
	handlers

	// skipped stops all further responses. If a request gets no response, clients fail on the next
	// one, whose correlation id is out of order. The responder therefore sets skipped when it omits
	// a response because the connection is closing. Only the responder uses it.
	skipped bool
}

// pending is a request that awaits its turn to respond.
type pending struct {
	correlation int32
	charge      memory.Charge
	// respond returns the response, or nil if there is none.
	respond func() kmsg.Response
}

// errLogin closes a connection, and is logged.
var errLogin = errors.New("login failed")

func newConn(s *Server, socket net.Conn, held places) *conn {
	if s.cfg.TLS != nil {
		socket = tls.Server(socket, s.cfg.TLS)
	}
	c := &conn{
		srv: s, socket: socket, in: bufio.NewReader(socket), queue: make(chan pending, maxPending),
		budget: memory.NewBudget(s.requestBytes), user: user.New(s.catalog),
		places: held, suspension: link.NewSuspension(),
		login: loginState{deadline: time.Now().Add(s.cfg.LoginTimeout)},
	}
	c.user.Remote = socket.RemoteAddr().String()
	c.user.Host = hostOf(socket.RemoteAddr())
	c.user.Connection = s.cfg.Broker.NextConnection()
	c.handlers = c.newHandlers()
	return c
}

// serve runs until the client leaves, the broker closes the native connection, or server ends.
func (c *conn) serve(server context.Context) {
	ctx, stop := context.WithCancelCause(server)
	c.stop = stop
	responded := make(chan struct{})
	c.running.Go(func() {
		defer close(responded)
		c.respondAll()
	})
	c.running.Go(func() {
		<-ctx.Done()
		select {
		case <-responded:
		case <-time.After(closeGrace):
		}
		_ = c.socket.Close() // interrupts the reader and the responder
	})
	_ = c.socket.SetDeadline(c.login.deadline) // covers the TLS handshake; a failure shows in the read
	cause := c.readAll(ctx)
	if c.loggedIn() && errors.Is(cause, errLogin) {
		c.finish(cause)
	}
	stop(cmp.Or(c.awaitFinish(), cause))
	c.suspension.Fail(context.Cause(ctx)) // no token will follow, and a batch with acks=0 outlives ctx
	close(c.queue)
	<-responded
	// The responder has ended, so its state is safe to use. The native connection had to outlive it,
	// for the batches that were still in flight.
	c.fetcher.Close()
	c.shares.Close(ctx, server.Err() == nil && !errors.Is(context.Cause(ctx), errLogin))
	if c.loggedIn() {
		c.producer.Close(context.WithoutCancel(ctx))
		c.user.Link.Close()
	}
	c.running.Wait()
	c.ended(context.Cause(ctx))
}

func (c *conn) ended(cause error) {
	remote := c.user.Remote
	reason := "request"
	if errors.Is(cause, errLogin) {
		reason = "login"
	} else if !errors.Is(cause, protocol.ErrRefused) {
		c.srv.log.Debug("Kafka connection closed", "remote", remote, "cause", cause)
		return
	}
	c.srv.metrics.closed.WithLabelValues(reason).Inc()
	report := c.srv.report
	if reason == "login" {
		report = c.srv.reportLogin
	}
	report("Kafka connection closed", "remote", remote, "cause", cause)
}

// respondAll runs until the queue is closed. It continues after a failed write, because produced
// batches must be seen through and budget must be released.
func (c *conn) respondAll() {
	sweep := time.NewTicker(fetch.SweepInterval)
	defer sweep.Stop()
	for {
		select {
		case <-sweep.C:
			c.fetcher.Sweep()
		case p, ok := <-c.queue:
			if !ok {
				return
			}
			c.budget.Serve(&p.charge)
			response := p.respond()
			if response != nil && !c.skipped {
				if err := c.send(p.correlation, response); err != nil {
					c.stop(err)
				}
			}
			c.budget.ReleaseCurrent()
			c.fetcher.Prepare() // does nothing unless the request was a Fetch
		}
	}
}

// send encodes and writes a response. The large records of a Fetch are written from the fetcher's buffers,
// so those are recycled only after the write. For any other response, the fetcher holds none.
func (c *conn) send(correlation int32, r kmsg.Response) error {
	buf := memory.GetBuffer(c.fetcher.ResponseSize())
	defer memory.PutBuffer(buf)
	*buf = binary.BigEndian.AppendUint32(append(*buf, 0, 0, 0, 0), uint32(correlation))
	// ApiVersions keeps the old header, because the client does not know the broker's versions yet.
	if r.IsFlexible() && r.Key() != kmsg.ApiVersions.Int16() {
		*buf = append(*buf, 0) // no tags
	}
	parts, ok := c.fetcher.Encode(buf, r)
	defer c.fetcher.Recycle()
	if !ok {
		c.skipped = true
		return protocol.Refuse("the response to %s would have a string of more than %d bytes; shorten the request's names",
			kmsg.NameForKey(r.Key()), math.MaxInt16)
	}
	size := 0
	for _, part := range parts {
		size += len(part)
	}
	binary.BigEndian.PutUint32(parts[0], uint32(size-4))
	c.srv.fetchBytes.Add(size) // a client that does not read keeps the buffers in use
	defer c.srv.fetchBytes.Add(-size)
	for _, part := range parts {
		if err := c.write(part); err != nil {
			return err
		}
	}
	return nil
}

func (c *conn) write(b []byte) error {
	for part := range slices.Chunk(b, transferStep) {
		_ = c.socket.SetWriteDeadline(time.Now().Add(transferTimeout)) // a failure shows in the write
		if _, err := c.socket.Write(part); err != nil {
			return err
		}
	}
	return nil
}

// reply queues a response that is complete.
func (c *conn) reply(correlation int32, r kmsg.Response) {
	c.queue <- pending{correlation: correlation, respond: func() kmsg.Response { return r }}
}

// drain waits until every earlier request has its response. Only the reader calls it.
func (c *conn) drain() {
	reached := make(chan struct{})
	c.queue <- pending{respond: func() kmsg.Response {
		close(reached)
		return nil
	}}
	<-reached
}

// closeAsReplaced closes the connection with [protocol.ErrReplaced]. Only the responder calls it.
func (c *conn) closeAsReplaced() {
	c.skipped = true
	c.stop(protocol.ErrReplaced)
}
