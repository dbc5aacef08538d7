// SPDX-License-Identifier: Apache-2.0

// Package link maintains one authenticated connection. It reconnects while a caller is waiting, and
// renews the connection's token.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/wait"
)

const (
	// dialTimeout bounds the transport's handshake. It is short because retransmissions back off,
	// so a new attempt finds a restarted broker sooner.
	dialTimeout = 2 * time.Second
	// patientTimeout bounds a whole attempt, including authentication: redialing a broker that has
	// responded would only add to its load. It also bounds a [patientDial].
	patientTimeout = 8 * time.Second
	backoffBase    = 20 * time.Millisecond
	backoffCap     = time.Second
	// dialStagger is the longest that a silent address delays the next one.
	dialStagger = 50 * time.Millisecond
	// moreEvery is the number of failed rounds between two calls of Config.More. Refused dials fail at
	// once, and every client of a cluster that is down would ask its control plane each time.
	moreEvery = 4
)

// Credential provides tokens. Implementations cache them.
type Credential interface {
	// Token returns a token and when it expires (zero: not known).
	Token(ctx context.Context) (token string, expires time.Time, err error)
	// Renew returns a token other than old, or an error if there is none.
	Renew(ctx context.Context, old string) (token string, expires time.Time, err error)
}

// Config sets up a Link.
type Config struct {
	Addresses []string
	// More, if set, returns further addresses to dial after a round in which none responded.
	More func(ctx context.Context) []string
	// Dial opens a transport connection; see [session.Config.EarlyLanes].
	Dial func(ctx context.Context, address string, earlyLanes int) (session.Conn, error)
	// Lanes is the number of lanes that a new connection is expected to need, after its control lane.
	Lanes int
	// Credential may be nil, in which case an empty token is sent.
	Credential Credential
	// Established is set if the client has reached the cluster before. Its settings are then known
	// to work, so a rejected certificate or token is the fault of one server and is retried.
	Established bool
	// Forwarding makes the broker forward publishes instead of redirecting them.
	Forwarding bool
	// PathNarrowed, if set, is called when a connection has ended with [session.ErrPathNarrowed].
	PathNarrowed func()
	// Client names the library to the broker.
	Client string
	// Pacer is shared by the links of a client. It is required.
	Pacer  *Pacer
	Rand   *backoff.Rand
	Logger *slog.Logger
}

// Link is safe for concurrent use.
type Link struct {
	cfg    Config
	ctx    context.Context //nolint:containedctx // the lifetime of the link, ended by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
	// established starts as Config.Established, and is set by the first connection.
	established atomic.Bool

	mu      sync.Mutex
	current *Conn
	open    map[*Conn]struct{} // current, and earlier connections that have not ended
	attempt *attempt
	closed  bool
	// Both maps have addresses as keys, and are empty while the link has a connection.
	failures map[string]code.Error
	patient  map[string]*patientDial
}

// attempt is one search for a connection, shared by all waiting callers.
type attempt struct {
	done    chan struct{}
	cancel  context.CancelFunc
	waiters int
	conn    *Conn
	err     *code.Error // error of the last try; final once done is closed

	patientErrors map[string]code.Error // error of each address's latest patient dial
}

// New returns a link that has no connection yet.
func New(cfg Config) *Link {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Link{
		cfg: cfg, ctx: ctx, cancel: cancel, open: map[*Conn]struct{}{},
		failures: map[string]code.Error{}, patient: map[string]*patientDial{},
	}
	l.established.Store(cfg.Established)
	return l
}

// Conn returns the live connection, or makes one. It tries until ctx ends or an error is fatal.
func (l *Link) Conn(ctx context.Context) (*Conn, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, code.New(code.Closed, "the client is closed")
	}
	if c := l.current; c != nil && c.usable() {
		l.mu.Unlock()
		return c, nil
	}
	a := l.attempt
	if a == nil {
		a = &attempt{done: make(chan struct{}), patientErrors: map[string]code.Error{}}
		var actx context.Context
		actx, a.cancel = context.WithCancel(l.ctx)
		l.attempt = a
		l.wg.Go(func() { l.search(actx, a) })
	}
	a.waiters++
	l.mu.Unlock()

	select {
	case <-a.done:
		if a.err != nil {
			return nil, a.err
		}
		return a.conn, nil
	case <-ctx.Done():
		return nil, l.leave(ctx, a)
	}
}

// leave stops waiting. If the caller was the last waiter, it cancels the search.
func (l *Link) leave(ctx context.Context, a *attempt) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if a.waiters--; a.waiters == 0 {
		a.cancel()
		if l.attempt == a {
			l.attempt = nil // a later caller must not join the canceled search
		}
	}
	select {
	case <-a.done: // finished concurrently; the next caller gets the connection
	default:
	}
	if a.err != nil && a.conn == nil {
		return code.New(code.Unavailable, "%s (gave up: %w)", a.err.Message, &gaveUpError{ctx.Err(), a.err})
	}
	return code.New(code.Unavailable, "no response from %v (gave up: %w)", l.cfg.Addresses, ctx.Err())
}

// gaveUpError wraps both the context's error and that of the last attempt.
type gaveUpError struct{ ended, last error }

func (g *gaveUpError) Error() string   { return g.ended.Error() }
func (g *gaveUpError) Unwrap() []error { return []error{g.ended, g.last} }

// Current returns the live connection, nil when there is none at the moment.
func (l *Link) Current() *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.connected() {
		return l.current
	}
	return nil
}

// connected reports whether the link has a live connection. The caller holds mu.
func (l *Link) connected() bool { return l.current != nil && l.current.usable() }

// Close closes the connection and waits for every goroutine of the link.
func (l *Link) Close() {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.cancel()
	l.wg.Wait()
}

func (l *Link) search(ctx context.Context, a *attempt) {
	defer a.cancel()
	retry := backoff.Backoff{Rand: l.cfg.Rand, Base: backoffBase, Cap: backoffCap}
	addresses := l.cfg.Addresses
	start := l.cfg.Rand.IntN(len(addresses))
	for try := 0; ; try++ {
		var conn *Conn
		dial, release := l.dialerFor(ctx, addresses[start], try)
		token, expires, err := l.tokenFor(ctx, addresses[start])
		dialed := err == nil
		if dialed {
			conn, err = l.round(ctx, addresses, start, dial, token, expires)
		}
		release()
		if err == nil || err.Class == code.ClassFatal || ctx.Err() != nil {
			if !l.finish(a, conn, err) && conn != nil {
				_ = conn.Close(code.Cancelled, "the connection is no longer needed")
			}
			return
		}
		l.mu.Lock()
		a.err = err
		l.mu.Unlock()
		l.cfg.Logger.Debug("no connection to a broker", "try", try+1, "error", err)
		// After a dial, the pacer delays the next one.
		if !dialed && !wait.Sleep(ctx, max(retry.Next(), err.RetryAfter)) {
			l.finish(a, nil, err)
			return
		}
		if l.cfg.More != nil && try%moreEvery == 0 {
			addresses = union(l.cfg.Addresses, l.cfg.More(ctx))
		}
	}
}

// union returns the addresses of a, followed by those that only b has.
func union(a, b []string) []string {
	all := slices.Clone(a)
	for _, address := range b {
		if !slices.Contains(all, address) {
			all = append(all, address)
		}
	}
	return all
}

// round dials every address once and returns the first connection. Each dial starts when an earlier
// one fails, or after dialStagger. The error is fatal only if it is fatal for every address.
func (l *Link) round(ctx context.Context, addresses []string, start int, dial dialFunc, token string, expires time.Time) (*Conn, *code.Error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn *Conn
		err  *code.Error
	}
	results := make(chan result)
	returned := make(chan struct{})
	defer close(returned)
	var failure *code.Error
	for n, started, failed := len(addresses), 0, 0; failed < n; {
		var next <-chan time.Time
		if started < n {
			address := addresses[(start+started)%n]
			started++
			next = time.After(dialStagger)
			l.wg.Go(func() {
				conn, err := l.try(ctx, address, dial, func(ctx context.Context, dial dialFunc) (*Conn, *code.Error) {
					return l.connect(ctx, address, token, expires, dial)
				})
				select {
				case results <- result{conn, err}:
				case <-returned:
					if conn != nil {
						_ = conn.Close(code.Closed, "another broker responded first")
					}
				}
			})
		}
		select {
		case <-next:
		case r := <-results:
			if r.err == nil {
				return r.conn, nil
			}
			failed++
			if failure == nil || r.err.Class != code.ClassFatal {
				failure = r.err
			}
		}
	}
	return nil, failure
}

// finish wakes the waiting callers and reports whether the link adopted the connection.
func (l *Link) finish(a *attempt, conn *Conn, err *code.Error) (adopted bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a.conn, a.err = conn, err
	if l.attempt == a {
		l.attempt = nil
	}
	switch {
	case conn != nil && !l.connected():
		l.current, adopted = conn, true
		l.established.Store(true)
		l.forgetFailures()
	case conn != nil: // this search was cancelled, and another finished first
		a.conn = l.current
	case l.closed:
		a.err = code.New(code.Closed, "the client is closed")
	}
	close(a.done)
	return adopted
}

// connect makes one connection and authenticates it.
func (l *Link) connect(ctx context.Context, address, token string, expires time.Time, dial dialFunc) (*Conn, *code.Error) {
	ctx, cancel := context.WithTimeout(ctx, patientTimeout)
	defer cancel()
	c, err := l.handshake(ctx, address, token, expires, dial)
	if errors.Is(err, code.Unauthenticated) && l.cfg.Credential != nil {
		// The cached token may be invalid before its expiry, after a key rotation or clock skew.
		fresh, until, renewErr := l.cfg.Credential.Renew(ctx, token)
		if untrusted(renewErr) {
			renewErr = l.blameServer(renewErr)
		}
		if renewErr != nil && code.From(renewErr).Class != code.ClassFatal {
			err = renewErr // the key may still be good
		}
		if renewErr == nil && fresh != token {
			// A broker that rejects a new token has stale keys or belongs to another cluster.
			if c, err = l.handshake(ctx, address, fresh, until, dial); errors.Is(err, code.Unauthenticated) {
				err = l.blameServer(err)
			}
		}
	}
	if err != nil {
		return nil, connectError(address, err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open[c] = struct{}{}
	l.wg.Go(func() {
		c.serve(l.ctx)
		if l.cfg.PathNarrowed != nil && errors.Is(c.Err(), session.ErrPathNarrowed) {
			l.cfg.PathNarrowed()
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.open, c)
	})
	return c, nil
}

// blameServer makes a fatal error retryable if the client has reached the cluster before.
func (l *Link) blameServer(err error) error {
	if e := code.From(err); e.Class == code.ClassFatal && l.established.Load() {
		return code.New(code.Unavailable, "%s", e.Message)
	}
	return err
}

func untrusted(err error) bool {
	_, is := errors.AsType[*tls.CertificateVerificationError](err)
	return is
}

// tokenFor returns the token for a round. An error names the address.
func (l *Link) tokenFor(ctx context.Context, address string) (string, time.Time, *code.Error) {
	if l.cfg.Credential == nil {
		return "", time.Time{}, nil
	}
	token, expires, err := l.cfg.Credential.Token(ctx)
	if untrusted(err) {
		err = l.blameServer(err)
	}
	if err != nil {
		return "", time.Time{}, connectError(address, err)
	}
	return token, expires, nil
}

// connectError keeps fatal errors fatal and makes all others retryable, since no request was sent.
func connectError(address string, err error) *code.Error {
	e := code.From(err)
	if e.Class == code.ClassFatal && e.Code != code.Closed && e.Code != code.Protocol {
		out := *e
		out.Message = "connect " + address + ": " + e.Message
		return &out
	}
	return code.New(code.Unavailable, "connect %s: %w", address, err).Retry(e.RetryAfter)
}
