// SPDX-License-Identifier: Apache-2.0

package link

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/frames"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

// Correlation ids of the control lane.
const (
	corrHello uint64 = 1 + iota
	corrAuth
	corrPing
	corrReauth // this id and all higher ones
)

// minRefresh keeps a very short-lived token from causing a busy loop.
const minRefresh = time.Second

// errSlowGreeting means that a broker has accepted the connection, but has not authenticated it in time.
var errSlowGreeting = errors.New("handshake timed out")

// Conn is an authenticated connection.
type Conn struct {
	session.Conn
	// Address is the dialed address, and Hello the broker's response to the handshake.
	Address string
	Hello   wire.HelloOk

	link         *Link
	control      *session.Lane
	draining     atomic.Bool
	spare        atomic.Bool  // the dial's callers had left, and no other has asked for the connection
	pendingPings atomic.Int64 // periodic pings since the last pong
	dialed       time.Time
	pinged       atomic.Int64 // when the oldest unanswered ping was sent, counted from dialed; 0 for none
	uses         uses
	sharing      sharing // empty unless the connection is shared
	nudger       nudger
	dropped      chan *code.Error // capacity 1; asks serve to close the connection
	narrowed     chan struct{}    // capacity 1; asks serve to call leaveNarrowedPath

	mu      sync.Mutex
	token   string
	expires time.Time
	renewed chan error // receives the response to a re-authentication in flight
	reauth  chan struct{}
}

// usable reports whether new lanes belong on the connection.
func (c *Conn) usable() bool {
	select {
	case <-c.Done():
		return false
	default:
		return !c.Draining()
	}
}

// Draining reports whether the broker has sent Goodbye or the connection was retired. Requests in
// flight finish, but new ones need a new connection.
func (c *Conn) Draining() bool { return c.draining.Load() }

// Waits returns the waits for the connection's address.
func (c *Conn) Waits() Waits { return c.link.cfg.Pacer.Waits(c.Address) }

// RoundTrip returns the round trip to the connection's address.
func (c *Conn) RoundTrip() time.Duration { return c.Waits().RoundTrip }

// measure passes the transport's round trip to the pacer. A busy broker inflates the first samples.
func (c *Conn) measure() { c.link.cfg.Pacer.measure(c.Address, c.control.RoundTrip()) }

// Progress returns [session.Lane.Progress].
func (c *Conn) Progress() time.Time { return c.control.Progress() }

// Reauthenticate renews the token now, after the broker has rejected it.
func (c *Conn) Reauthenticate() {
	wait.Signal(c.reauth)
}

func (l *Link) handshake(ctx context.Context, address, token string, expires time.Time, dial dialFunc) (*Conn, error) {
	sc, err := dial(ctx, address)
	if err != nil {
		return nil, l.blameServer(err)
	}
	c := &Conn{
		Conn: sc, Address: address, link: l, token: token, expires: expires,
		reauth: make(chan struct{}, 1), dialed: time.Now(), dropped: make(chan *code.Error, 1),
		narrowed: make(chan struct{}, 1),
	}
	ctx, cancel := context.WithTimeout(ctx, c.Waits().Timeout())
	defer cancel()
	// Lane reads take no context, so close the connection to interrupt them.
	stop := context.AfterFunc(ctx, func() { _ = sc.Close(code.Cancelled, "the client cancelled the connection attempt") })
	err = c.greet(ctx)
	if !stop() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		_ = sc.Close(code.Cancelled, "the handshake failed")
		if ctx.Err() != nil {
			return nil, code.New(code.Timeout, "%w: %w", errSlowGreeting, ctx.Err()).WithClass(code.ClassRefused)
		}
		return nil, err
	}
	c.measure()
	return c, nil
}

// greet sends Hello and Auth together and reads both responses.
func (c *Conn) greet(ctx context.Context) error {
	lane, err := c.Conn.OpenLane(ctx) // the control lane does not hold the connection
	if err != nil {
		return err
	}
	c.control = lane
	hello := wire.NewHello(c.link.cfg.Client, offered)
	if c.link.cfg.Forwarding {
		hello.Features &^= wire.FeatureRouting
	}
	if err := lane.SendFrame(corrHello, hello); err != nil {
		return err
	}
	if err := lane.SendFrame(corrAuth, &wire.Auth{Token: c.token}); err != nil {
		return err
	}
	defer c.pingDuringHandshake(ctx)()
	if err := c.expect(&c.Hello); err != nil {
		return err
	}
	if err := c.Hello.Check(); err != nil {
		return err
	}
	var ok wire.AuthOk
	if err := c.expect(&ok); err != nil {
		return err
	}
	c.SetMaxFrame(wire.MaxFrame)
	if c.expires.IsZero() && ok.Expires > 0 {
		c.expires = time.UnixMicro(ok.Expires)
	}
	return nil
}

func (c *Conn) expect(want wire.Frame) error {
	for {
		h, body, err := frames.Read(c.control, nil)
		switch {
		case err != nil:
			return err
		case h.Type == want.Type():
			return want.Parse(body)
		case h.Type == wire.TypeError:
			return frames.Error(body)
		case h.Type == wire.TypeGoodbye:
			var g wire.Goodbye
			if err := g.Parse(body); err != nil {
				return err
			}
			return code.New(code.ShuttingDown, "the broker is shutting down: %s", g.Message)
		case h.Type == wire.TypePing:
			c.reply(h.Corr, &wire.Pong{})
		default:
			return frames.Unexpected(h, "control")
		}
	}
}

func (c *Conn) reply(corr uint64, f wire.Frame) { _ = c.control.SendFrame(corr, f) }

// serve reads the control lane and keeps the token fresh until the connection or the link ends.
func (c *Conn) serve(done context.Context) {
	ctx, cancel := context.WithCancel(done)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer cancel()
		err := c.listen()
		if errors.Is(err, io.EOF) {
			c.linger(ctx)
		}
		if ctx.Err() == nil {
			c.link.cfg.Logger.Debug("connection to a broker ended", "address", c.Address, "error", err)
		}
	})
	wg.Go(func() { c.keepFresh(ctx) })
	wg.Go(func() {
		defer cancel()
		c.ping(ctx)
	})
	wg.Go(func() {
		if c.awaitReplacement(ctx) {
			c.Drop(code.Unavailable, "another server has taken over the broker's address")
		}
	})
	if c.Shared() {
		c.control.OnPathNarrowed(func() (keep bool) {
			wait.Signal(c.narrowed)
			return true
		})
	}
	why := code.New(code.Unavailable, "the client is done with the connection")
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case <-c.narrowed:
			c.leaveNarrowedPath()
		case why = <-c.dropped:
			cancel()
		}
	}
	if done.Err() != nil {
		why.Code = code.Closed // a clean close, so last wills are not published
	}
	_ = c.Close(why.Code, why.Message)
	wg.Wait()
}

// lingerFor bounds how long a connection outlives its control lane.
const lingerFor = time.Second

// linger waits for the broker to close the connection after its control lane. Closing first would
// discard unread data on other lanes.
func (c *Conn) linger(ctx context.Context) {
	t := time.NewTimer(lingerFor)
	defer t.Stop()
	select {
	case <-c.Done():
	case <-ctx.Done():
	case <-t.C:
	}
}

func (c *Conn) listen() error {
	var buf []byte
	for {
		h, body, err := frames.Read(c.control, buf)
		if err != nil {
			return err
		}
		buf = body
		switch h.Type {
		case wire.TypeAuthOk:
			var ok wire.AuthOk
			err = ok.Parse(body)
			c.reauthDone(err)
		case wire.TypeError:
			// The connection works until the old token expires, when the broker closes it.
			c.reauthDone(frames.Error(body))
		case wire.TypeGoodbye:
			c.goodbye(body)
		case wire.TypePing:
			c.reply(h.Corr, &wire.Pong{})
		case wire.TypePong:
			c.pendingPings.Store(0)
			c.pinged.Store(0)
			c.measure()
		default:
			err = frames.Unexpected(h, "control")
		}
		if err != nil {
			return err
		}
	}
}

// goodbye stops further lanes. A broker whose large packets no longer arrive has reset some lanes before. Their
// successors may have opened here already.
func (c *Conn) goodbye(body []byte) {
	c.draining.Store(true)
	var g wire.Goodbye
	if c.Shared() && g.Parse(body) == nil && g.Message == session.ErrPathNarrowed.Error() {
		wait.Signal(c.narrowed)
	}
}

// reauthDone passes a re-authentication's result to keepFresh.
func (c *Conn) reauthDone(err error) {
	c.mu.Lock()
	ch := c.renewed
	c.renewed = nil
	c.mu.Unlock()
	if ch != nil {
		ch <- err
	}
}

// keepFresh renews the connection's token when half of its remaining life has passed.
func (c *Conn) keepFresh(ctx context.Context) {
	cred := c.link.cfg.Credential
	if cred == nil {
		return
	}
	retry := backoff.Backoff{Rand: c.link.cfg.Rand, Base: minRefresh, Cap: 5 * time.Second}
	corr := corrReauth
	for {
		if !wait.SleepOrWake(ctx, c.refreshIn(), c.reauth) {
			return
		}
		err := c.refresh(ctx, cred, corr)
		corr++
		if err == nil {
			retry.Reset()
			continue
		}
		c.link.cfg.Logger.Warn("cannot renew the credential of a connection", "address", c.Address, "error", err)
		if !wait.Sleep(ctx, retry.Next()) {
			return
		}
	}
}

func (c *Conn) refreshIn() time.Duration {
	if c.expires.IsZero() {
		return 24 * time.Hour // no expiry known: only when asked
	}
	return max(time.Until(c.expires)/2, minRefresh)
}

func (c *Conn) refresh(ctx context.Context, cred Credential, corr uint64) error {
	token, expires, err := cred.Renew(ctx, c.token)
	if err != nil {
		return err
	}
	if token == c.token {
		// The source has nothing newer yet. A fixed token has no expiry here and is never retried.
		c.expires = expires
		return nil
	}
	result := make(chan error, 1)
	c.mu.Lock()
	c.renewed = result
	c.mu.Unlock()
	if err := c.control.SendFrame(corr, &wire.Auth{Token: token}); err != nil {
		return err
	}
	select {
	case err = <-result:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err == nil {
		c.token, c.expires = token, expires
	}
	return err
}

// offered is the set of features that the client supports.
const offered = wire.FeatureRouting | wire.FeatureGroupChanges | wire.FeatureWaiting | wire.FeatureStarts | wire.FeatureIndependent
