// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// features includes routing, without which the broker would forward publishes to other leaders.
const features = wire.AllFeatures | wire.FeatureRouting | wire.FeatureProducerClose | wire.FeatureShardState |
	wire.FeaturePartitioner | wire.FeatureKafkaProducers | wire.FeatureGrowth

// writeGrace keeps a request that is cancelled or late from ending a lane that the broker is reading.
const writeGrace = 500 * time.Millisecond

// native is a connection to a broker in Margay's own protocol.
type native struct {
	conn session.Conn
	// control is the first lane. It serves every request other than publishes and subscriptions.
	control *caller
	running sync.WaitGroup
}

// dial connects and greets the broker. The caller must authenticate the connection and close it.
func (s *Server) dial(ctx context.Context, remote net.Addr, client string) (*native, error) {
	conn, err := s.cfg.Broker.Dial(ctx, remote)
	if err != nil {
		return nil, err
	}
	return greet(ctx, conn, client, features)
}

// greet starts the protocol on a connection. If it fails, it closes the connection.
func greet(ctx context.Context, conn session.Conn, client string, offered wire.Features) (*native, error) {
	conn.SetMaxFrame(wire.MaxFrame)
	n := &native{conn: conn}
	lane, err := session.Greet(ctx, conn, client, offered)
	if err != nil {
		n.close()
		return nil, err
	}
	n.control = n.startCaller(lane)
	return n, nil
}

func (n *native) close() {
	_ = n.conn.Close(0, "") // the connection ends either way
	n.running.Wait()
}

// openCaller opens a lane for requests.
func (n *native) openCaller(ctx context.Context) (*caller, error) {
	lane, err := n.conn.OpenLane(ctx)
	if err != nil {
		return nil, err
	}
	return n.startCaller(lane), nil
}

// startCaller begins to read a lane's responses. If the lane fails, the connection closes.
func (n *native) startCaller(lane *session.Lane) *caller {
	c := &caller{lane: lane, waiting: map[uint64]chan response{}, ended: make(chan struct{})}
	n.running.Go(func() {
		c.receive()
		_ = n.conn.Close(0, "") // the connection ends either way
		lane.Reset(0)
		close(c.ended)
	})
	return c
}

// caller matches the responses on one lane to their requests. It is safe for concurrent use.
type caller struct {
	lane  *session.Lane
	ended chan struct{}

	mu      sync.Mutex
	last    uint64
	waiting map[uint64]chan response
}

type response struct {
	header wire.Header
	body   []byte
}

// call is a request in flight. Its owner must call wait once.
type call struct {
	caller      *caller
	correlation uint64
	response    chan response
}

func (c *caller) receive() {
	for {
		h, err := c.lane.ReadHeader()
		if err != nil {
			return
		}
		body, err := c.lane.AppendBody(nil)
		if err != nil {
			return
		}
		if to := c.forget(h.Corr); to != nil {
			to <- response{h, body}
		}
	}
}

func (c *caller) forget(correlation uint64) chan response {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := c.waiting[correlation]
	delete(c.waiting, correlation)
	return to
}

// start sends a request. It blocks while the broker does not read the lane, at most until writeGrace
// after ctx ends. A frame cannot be abandoned halfway, so the lane ends then. wait reports that, like
// any other failure.
func (c *caller) start(ctx context.Context, request wire.Frame) call {
	c.mu.Lock()
	c.last++
	k := call{c, c.last, make(chan response, 1)}
	c.waiting[k.correlation] = k.response
	c.mu.Unlock()
	var written atomic.Bool
	defer written.Store(true)
	abandon := func() {
		if !written.Load() {
			c.lane.Reset(code.Timeout)
		}
	}
	defer context.AfterFunc(ctx, func() { time.AfterFunc(writeGrace, abandon) })()
	if p, ok := request.(*wire.Publish); ok {
		_ = c.lane.Write(p.AppendHead(nil, k.correlation), p.Batch)
	} else {
		_ = c.lane.Write(wire.AppendFrame(nil, k.correlation, request))
	}
	return k
}

// wait parses the response into out. If none arrives, the error has the class unknown.
func (k call) wait(ctx context.Context, out wire.Frame) *code.Error {
	select {
	case r := <-k.response:
		return r.parse(out)
	case <-ctx.Done():
	case <-k.caller.ended:
	}
	waiting := k.caller.forget(k.correlation)
	if waiting == nil {
		// The receiver has claimed the call, and is about to deliver. A known outcome is better.
		return (<-k.response).parse(out)
	}
	return code.New(code.OutcomeUnknown, "the broker did not respond in time")
}

func (r response) parse(out wire.Frame) *code.Error {
	var refusal wire.Error
	switch {
	case r.header.Type == out.Type() && wire.ParseFrame(r.header, out, r.body) == nil:
		return nil
	case r.header.Type == wire.TypeError && refusal.Parse(r.body) == nil:
		return refusal.Err()
	}
	return code.New(code.Internal, "cannot read the broker's %s frame", r.header.Type)
}

// call sends a request and waits for its response. The error is a *code.Error.
func (c *caller) call(ctx context.Context, request, out wire.Frame) error {
	if err := c.start(ctx, request).wait(ctx, out); err != nil {
		return err
	}
	return nil
}

// partitionError translates the failure of a request for one shard. A batch that may have been
// stored never gets a code that would let the client conclude that it was not.
func partitionError(err error) *errcode.Error {
	e := code.From(err)
	out := &errcode.Error{Code: errcode.PolicyViolation, Message: e.Message}
	switch is := e.Code; {
	case is == code.OutOfOrder && e.Class == code.ClassUnknown:
		// No client retries a batch this old. Its producer has restarted its sequences, and would take
		// DUPLICATE_SEQUENCE_NUMBER for success.
		out.Code = errcode.OutOfOrderSequenceNumber
	case e.Class == code.ClassUnknown: // before all codes that would report the batch as not stored
		out.Code = errcode.RequestTimedOut
	case is == code.OutOfOrder:
		out.Code = errcode.OutOfOrderSequenceNumber
	case is == code.TakenOver:
		out.Code = errcode.InvalidProducerEpoch
	case is == code.Conflict:
		out.Code = errcode.InvalidTxnState
	case is == code.StorageFull, is == code.Quarantined:
		out.Code = errcode.KafkaStorageError
	case is == code.NotFound, is == code.Deleted:
		out.Code = errcode.UnknownTopicOrPartition
	case is == code.PermissionDenied:
		out.Code = errcode.TopicAuthorizationFailed
	case is == code.TooLarge:
		out.Code = errcode.MessageTooLarge
	case is == code.OutOfRange:
		out.Code = errcode.OffsetOutOfRange
	case e.Class == code.ClassRefused, is == code.Closed, is == code.Unauthenticated:
		out.Code = errcode.NotLeaderOrFollower // the last two mean that the connection is closing
	}
	return out
}
