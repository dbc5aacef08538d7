// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"margay.dev/broker/internal/accounting/memory"
	"margay.dev/internal/narrow"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/overdraft"
	"margay.dev/wire/session"
	"margay.dev/wire/token"
)

// expiryGrace is how long a connection may outlive its token: time to re-authenticate.
const expiryGrace = 5 * time.Second

// maxRefusedLanes is how many extra lanes a client may try before it authenticates. The transport
// may keep what arrived on each until the connection closes.
const maxRefusedLanes = 2

// retryTooMany is the suggested retry delay for a client that has exceeded one of its own limits.
const retryTooMany = time.Second

// linger is how long a closing connection waits for its client to read the last responses.
const linger = 100 * time.Millisecond

// conn is one client connection. Its first lane is the control lane.
type conn struct {
	srv          *Server
	c            session.Conn
	addr         netip.Addr
	id           string                      // identifies the connection in log lines
	log          atomic.Pointer[slog.Logger] // names the connection, and its subject once that is known
	inflight     *semaphore.Weighted
	overdrawn    overdraft.Debt // bytes in flight beyond that budget
	bodyReaders  atomic.Int64   // lanes that are reading a publish
	bodyReads    atomic.Uint64  // reads that they have started
	hello        atomic.Bool
	features     atomic.Uint64 // negotiated in the handshake
	greeted      atomic.Uint64 // the features that the handshake has granted
	version      atomic.Uint32 // the negotiated protocol version; zero before the Hello
	subs         atomic.Int64
	async        atomic.Int64  // requests being served on their own goroutines
	awaited      atomic.Int32  // requests for the outcomes of calls that have no response yet
	watches      atomic.Int64  // number of watches on all of the connection's lanes
	shardWatches atomic.Int64  // the same, counted once for each shard
	followed     atomic.Int64  // logs whose routes it follows
	published    atomic.Uint64 // bytes that the connection has published
	consumers    sync.Map      // the name of the consumer on each lane that holds claims
	connected    time.Time
	entered      bool // it has passed [Server.enter]; guarded by the server's mu

	suspended atomic.Pointer[suspension] // nil unless the connection is suspended; written under mu

	// A lane's first publish reads these three, so they are adjacent.
	claims       atomic.Pointer[token.Claims] // written under mu
	mu           sync.Mutex                   // guards the fields below
	publishRules token.Rules                  // the publish rules of claims

	expiry  *time.Timer
	control *session.Lane
	cancels map[*session.Lane]context.CancelCauseFunc   // ends the subscription on each lane
	granted map[*session.Lane]func(*token.Claims) error // rechecks a subscription against a new token
	open    map[*session.Lane]struct{}
	lasts   map[lastKey]struct{}
	closing *code.Error
	lanes   sync.WaitGroup
	client  string // the client's name, from its Hello
	charged string // the tenant whose quota counts the connection, if any
	doubt   router.Doubt
	evicted bool // the connection is already being closed

	token     string                    // kept only if another broker may be asked on the client's behalf
	upstreams map[string]*upstreamEntry // by address
}

func newConn(s *Server, c session.Conn) *conn {
	cn := &conn{
		srv: s, c: c, addr: addressOf(c.RemoteAddr()), inflight: semaphore.NewWeighted(s.cfg.InFlightConnection), cancels: map[*session.Lane]context.CancelCauseFunc{},
		granted: map[*session.Lane]func(*token.Claims) error{}, open: map[*session.Lane]struct{}{},
		upstreams: map[string]*upstreamEntry{}, connected: s.cfg.Wall(),
	}
	cn.named()
	return cn
}

// servesKafka reports whether the client acts for Kafka's clients, as a listener does.
func (c *conn) servesKafka() bool {
	return c.agreed().Has(wire.FeatureKafkaProducers)
}

// addressOf returns the peer's IP address, for the per-address limit.
func addressOf(a net.Addr) netip.Addr {
	p, err := netip.ParseAddrPort(a.String())
	if err != nil {
		return netip.Addr{}
	}
	return p.Addr().Unmap()
}

// serve runs until the connection ends.
func (c *conn) serve(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.mu.Lock()
	c.expiry = time.AfterFunc(c.srv.cfg.AuthTimeout, func() {
		c.srv.metrics.ended[endSilent].Inc()
		// A busy broker causes this too. Unauthenticated would make the client give up a valid token.
		c.close(code.Unavailable, "the client did not authenticate in time")
	})
	c.mu.Unlock()
	var why error
	for first, refused := true, 0; ; first = false {
		l, err := c.c.AcceptLane(ctx)
		if err != nil {
			why = err
			break
		}
		if !first && c.claims.Load() == nil { // an unauthenticated client gets only the control lane
			l.Reset(code.Unauthenticated)
			if refused++; refused > maxRefusedLanes {
				c.close(code.Unauthenticated, "the client keeps opening lanes without authenticating")
			}
			continue
		}
		c.mu.Lock()
		if first {
			c.control = l
			l.OnPathNarrowed(c.rescueNarrowed)
		}
		c.open[l] = struct{}{}
		c.mu.Unlock()
		ln := &lane{conn: c, lane: l, control: first, lists: make(chan struct{}, laneLists)}
		c.lanes.Go(func() { ln.serve(ctx) })
	}
	c.mu.Lock()
	c.expiry.Stop()
	c.countSuspended()
	c.evicted = true
	for _, stop := range c.cancels {
		stop(nil)
	}
	c.mu.Unlock()
	cancel()
	c.close(code.Closed, "")
	c.ended()
	c.lanes.Wait()
	c.releaseConnection()
	c.endSessions(why)
	for _, u := range c.upstreams {
		u.close()
	}
}

func (c *conn) close(why code.Code, msg string) {
	_ = c.c.Close(why, msg) // it may be closed already
}

// goodbye announces the shutdown and ends the subscriptions with their resume positions. It returns
// when those are sent, or at the deadline.
func (c *conn) goodbye(why *code.Error, deadline time.Time) {
	c.mu.Lock()
	c.closing = why
	for _, stop := range c.cancels {
		stop(why)
	}
	if c.control != nil && c.hello.Load() {
		_ = c.control.SendFrame(0, &wire.Goodbye{Code: why.Code, Message: why.Message}) // a client that does not read it sees the close
	}
	c.mu.Unlock()
	t := time.NewTicker(5 * time.Millisecond)
	defer t.Stop()
	for c.subs.Load() > 0 && time.Now().Before(deadline) {
		select {
		case <-t.C:
		case <-c.c.Done():
			return
		}
	}
	c.mu.Lock()
	late := slices.Collect(maps.Keys(c.cancels))
	c.mu.Unlock()
	for _, l := range late { // a stalled reader must not delay the shutdown
		l.Reset(why.Code)
	}
}

// finish sends the pending responses, gives the client time to read them, and closes the
// connection.
func (c *conn) finish(why *code.Error) {
	c.mu.Lock()
	lanes := slices.Collect(maps.Keys(c.open))
	c.mu.Unlock()
	done := make(chan struct{})
	go func() {
		defer close(done)
		var wg sync.WaitGroup
		for _, l := range lanes {
			wg.Go(func() { _ = l.CloseWrite() }) // fails only if the lane is broken
		}
		wg.Wait()
	}()
	t := time.NewTimer(linger)
	defer t.Stop()
	select {
	case <-done: // all is sent
		select {
		case <-c.c.Done():
		case <-t.C:
		}
	case <-t.C:
	}
	c.close(why.Code, why.Message) // interrupts blocked writes
	<-done
}

// subscription registers a subscription, unless the connection is closing or at its limit. If
// granted rejects a later token, the subscription ends.
func (c *conn) subscription(ctx context.Context, l *session.Lane, granted func(*token.Claims) error) (context.Context, func(), *code.Error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing != nil {
		return nil, nil, c.closing
	}
	if s := c.suspended.Load(); s != nil { // since the request was read
		return nil, nil, s.refusal
	}
	if err := granted(c.claims.Load()); err != nil { // the token may have changed since the first check
		return nil, nil, code.From(err)
	}
	if err := c.srv.cfg.Memory.AdmitSubscription(); err != nil {
		return nil, nil, err
	}
	if limit := c.srv.cfg.MaxSubscriptions; len(c.cancels) >= limit {
		return nil, nil, code.New(code.TooMany, "the connection has reached its limit of %d subscriptions", limit).
			WithSubcode(code.SubscriptionLimit).With(code.DetailLimit, uint64(limit)).Retry(retryTooMany)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	c.cancels[l], c.granted[l] = cancel, granted
	c.subs.Add(1)
	c.srv.cfg.Memory.Hold(memory.SubscriptionBytes)
	c.srv.metrics.subscriptions.Inc()
	return ctx, func() {
		cancel(nil)
		c.mu.Lock()
		delete(c.cancels, l)
		delete(c.granted, l)
		c.mu.Unlock()
		c.subs.Add(-1)
		c.srv.cfg.Memory.Hold(-memory.SubscriptionBytes)
		c.srv.metrics.subscriptions.Dec()
	}, nil
}

// cancelSubscription ends the lane's subscription. why is sent to the client, and is nil if the
// client asked.
func (c *conn) cancelSubscription(l *session.Lane, why error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if cancel := c.cancels[l]; cancel != nil {
		cancel(why)
	}
}

// authenticate verifies a token and starts its expiry timer. A later call renews the connection.
func (c *conn) authenticate(tok string) (*wire.AuthOk, error) {
	claims, graced, err := c.srv.verify(tok)
	if errors.Is(err, code.Opening) {
		c.srv.metrics.tokens[tokenEarly].Inc()
		return nil, err
	}
	if err != nil {
		c.srv.metrics.tokens[tokenInvalid].Inc()
		c.srv.sampled(c.log.Load(), slog.LevelInfo, "token refused", "error", err)
		if errors.Is(err, token.ErrRevoked) {
			return nil, code.New(code.Unauthenticated, revokedMessage)
		}
		return nil, code.New(code.Unauthenticated, "the token is not valid")
	}
	c.srv.metrics.tokens[tokenValid].Inc()
	if err := c.srv.enter(c, claims); err != nil {
		return nil, err
	}
	left := claims.ExpiresAt.Sub(c.srv.cfg.Wall())
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.chargeConnection(claims); err != nil {
		return nil, err
	}
	c.known(claims.Subject)
	c.setClaims(claims)
	c.suspended.Store(nil)
	c.checkRevoked() // CloseRevoked may have run since the verification
	if c.cannotRoute() || narrow.Consumes(claims) {
		c.token = tok
	}
	for l, granted := range c.granted {
		if err := granted(claims); err != nil {
			c.cancels[l](err)
		}
	}
	c.c.SetMaxFrame(uint32(c.srv.cfg.MaxFrame))
	c.expiry.Stop()
	c.expiry = time.AfterFunc(left+expiryGrace, func() { c.expire(claims, graced) })
	return &wire.AuthOk{Expires: claims.ExpiresAt.UnixMicro(), Subject: claims.Subject}, nil
}
