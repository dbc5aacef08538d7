// SPDX-License-Identifier: Apache-2.0

// Package copies reads brokers' copies of shards over the client port, and compares them.
//
// This package is not an API: it changes freely between releases.
package copies

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	retryPause = 200 * time.Millisecond
	// renewEvery is well below the minute for which control.Client.Token is valid at least.
	renewEvery = 10 * time.Second
	// minSilence is the least time that a broker may take to read the next piece from its disk.
	minSilence = 30 * time.Second
	// laneWindow spares a distant copy the round trips in which the window would grow.
	laneWindow = 8 << 20
	// maxQueued bounds the unsent requests. A feed has one for each of a broker's shards.
	maxQueued = 32 << 20
)

// Client opens one connection for each request. It is safe for concurrent use.
type Client struct {
	REST    *control.Client
	TLS     *tls.Config
	TCP     bool          // use TLS over TCP instead of QUIC
	Timeout time.Duration // for connecting
	Wait    time.Duration // for a shard or replica to become available
	// Seeds are the brokers of the user's context, as host:port.
	Seeds []string
	// Connect, if set, opens the connections to brokers instead of the operating system's network.
	Connect func(ctx context.Context, address string, t *tls.Config, cfg session.Config) (session.Conn, error)

	nodes atomic.Pointer[[]control.NodeDocument]
}

// address returns where a broker listens. If refresh is unset, the result may be out of date.
func (c *Client) address(ctx context.Context, broker string, refresh bool) (string, error) {
	if refresh || c.nodes.Load() == nil {
		nodes, err := c.REST.Nodes(ctx)
		if err != nil {
			return "", err
		}
		c.nodes.Store(&nodes)
	}
	for _, n := range *c.nodes.Load() {
		switch {
		case n.Name != broker || n.Address == "":
		case n.PeerAddress == "" && len(c.Seeds) > 0: // a single node may be behind a port mapping
			return c.Seeds[0], nil
		default:
			return n.Address, nil
		}
	}
	return "", code.New(code.Unavailable, "broker %q has not registered", broker)
}

// Retry calls try until it succeeds or fails permanently, or until [Client.Wait] has passed since
// its first failure. Errors without a code are permanent.
func (c *Client) Retry(ctx context.Context, try func(again bool) error) error {
	err := try(false)
	for deadline := time.Now().Add(c.Wait); temporary(err) && time.Now().Before(deadline); {
		if !wait.Sleep(ctx, retryPause) {
			return ctx.Err()
		}
		err = try(true)
	}
	return err
}

func temporary(err error) bool {
	e, ok := errors.AsType[*code.Error](err)
	if !ok {
		return false
	}
	switch e.Code {
	case code.PermissionDenied, code.Unauthenticated, code.Unsupported, code.BadRequest, code.Quarantined:
		return false
	case code.Unavailable:
		return e.Class != code.ClassFatal // such as an object that is missing from the store
	default:
		return true
	}
}

// Stream is a connection on which a broker responds to requests in order.
type Stream struct {
	client        *Client
	conn          session.Conn
	control, data *session.Lane
	token         string
	renewed       time.Time
	body          []byte
}

// Open sends a request to the named broker. The caller must close the stream.
func (c *Client) Open(ctx context.Context, broker string, request wire.ReadCopy) (*Stream, error) {
	s, err := c.Dial(ctx, broker)
	if err != nil {
		return nil, err
	}
	if err := s.Send(&request); err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// Dial connects to the named broker, for [Stream.Send]. The caller must close the stream.
func (c *Client) Dial(ctx context.Context, broker string) (*Stream, error) {
	return c.DialAt(ctx, broker, control.NewestFormat())
}

// DialAt is like [Client.Dial], for a copy that has recorded a format version. The broker ends a feed before
// it would send what that version does not permit.
func (c *Client) DialAt(ctx context.Context, broker string, version control.Format) (*Stream, error) {
	if broker == "" {
		return nil, code.New(code.Unavailable, "the shard has no leader")
	}
	s := &Stream{client: c}
	var offered wire.Features
	if version >= control.FormatSharedIDs {
		offered = wire.FeatureIndependent
	}
	if err := s.start(ctx, broker, offered); err != nil {
		_, _ = c.address(ctx, broker, true) // it may have moved; the caller needs the first error
		s.Close()
		return nil, err
	}
	return s, nil
}

func (s *Stream) start(ctx context.Context, broker string, offered wire.Features) error {
	c := s.client
	address, err := c.address(ctx, broker, false)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	trust := c.TLS.Clone()
	trust.RootCAs = cmp.Or(c.REST.LearnedRoots(), trust.RootCAs) // the CA may have been rotated
	cfg := session.Config{LaneWindow: laneWindow, OutboundBytes: maxQueued}
	switch {
	case c.Connect != nil:
		s.conn, err = c.Connect(ctx, address, trust, cfg)
	case c.TCP:
		s.conn, err = session.DialTLS(ctx, nil, address, trust, cfg)
	default:
		s.conn, err = session.DialQUIC(ctx, nil, address, trust, cfg)
	}
	if err != nil {
		return err
	}
	s.control, err = session.Greet(ctx, s.conn, "margay-copies", offered)
	if err != nil {
		return code.From(cmp.Or(ctx.Err(), err)) // an interrupt is not the broker's failure
	}
	if err := s.authenticate(ctx); err != nil {
		return err
	}
	s.conn.SetMaxFrame(wire.MaxFrame)
	s.data, err = s.conn.OpenLane(ctx)
	return err
}

// Send queues a request without blocking. It may be called concurrently with [Stream.Next].
func (s *Stream) Send(request wire.Frame) error { return s.data.SendFrame(1, request) }

// NextEvent reads the next event of a feed, like [Stream.Next].
func (s *Stream) NextEvent(ctx context.Context, e *wire.CopyEvent) error {
	for {
		found, err := s.Next(ctx, e) // skips the responses to CopyFrom
		if found || err != nil {
			return err
		}
	}
}

// authenticate presents the current token, unless the broker has it. A copy may outlast a token.
func (s *Stream) authenticate(ctx context.Context) error {
	s.renewed = time.Now()
	t, err := s.client.REST.Token(ctx)
	if err != nil || t.Token == s.token {
		return err
	}
	s.token = t.Token
	return s.call(ctx, &wire.Auth{Token: t.Token}, &wire.AuthOk{})
}

func (s *Stream) call(ctx context.Context, request, response wire.Frame) error {
	if err := s.control.SendFrame(1, request); err != nil {
		return err
	}
	_, err := s.read(ctx, s.control, response)
	return err
}

// Next reads the next frame into f, which is valid until the following call. It returns false at the
// end of the response, or with an error.
func (s *Stream) Next(ctx context.Context, f wire.Frame) (bool, error) {
	if time.Since(s.renewed) > renewEvery {
		if err := s.authenticate(ctx); err != nil {
			return false, err
		}
	}
	return s.read(ctx, s.data, f)
}

func (s *Stream) read(ctx context.Context, lane *session.Lane, f wire.Frame) (bool, error) {
	ctx, cancel := wait.WithStallTimeout(ctx, max(s.client.Timeout, minSilence))
	defer cancel()
	defer context.AfterFunc(ctx, s.Close)()
	h, err := lane.ReadHeader()
	if err == nil {
		s.body, err = lane.AppendBodyInSteps(s.body[:0], func() { wait.Progress(ctx) })
	}
	var refusal wire.Error
	switch {
	case ctx.Err() != nil:
		return false, code.From(ctx.Err())
	case errors.Is(err, io.EOF):
		return false, code.New(code.Unavailable, "the broker ended its response early")
	case err != nil:
		return false, code.From(err)
	case h.Type == f.Type():
		err = wire.ParseFrame(h, f, s.body)
		return err == nil, err
	case h.Type == wire.TypeDone:
		return false, nil
	case h.Type == wire.TypeError && refusal.Parse(s.body) == nil:
		return false, refusal.Err()
	}
	return false, code.New(code.Protocol, "the broker sent %s instead of %s", h.Type, f.Type())
}

// Close abandons the rest of the response.
func (s *Stream) Close() {
	if s.conn != nil {
		_ = s.conn.Close(0, "") // it may be closed already
	}
}
