// SPDX-License-Identifier: Apache-2.0

// Package link maintains one authenticated connection. It reconnects while a caller is waiting, and
// renews the connection's token. waits.go explains how long the client waits for a broker.
package link

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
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
	// Dial opens a transport connection.
	Dial func(ctx context.Context, address string, options DialOptions) (session.Conn, error)
	// Shared is set if the connections are for all classes of traffic. It requires PathNarrowed.
	Shared bool
	// Credential may be nil, in which case an empty token is sent.
	Credential Credential
	// Established is set if the client has reached the cluster before. Its settings are then known
	// to work, so a rejected certificate or token is the fault of one server and is retried.
	Established bool
	// Forwarding makes the broker forward publishes instead of redirecting them.
	Forwarding bool
	// PathNarrowed, if set, is called when a connection has found that the path MTU has fallen.
	PathNarrowed func()
	// Silent, if set, is called for each periodic ping that follows an unanswered one.
	Silent func()
	// DialEnded, if set, is called after each dial, even if its callers have left.
	DialEnded func()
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
	outage      outage

	mu      sync.Mutex
	current *Conn
	open    map[*Conn]struct{}  // current, and earlier connections that have not ended
	search  *search             // nil unless a caller waits
	dials   map[candidate]*dial // those in flight; empty while the link has a connection
	failure *code.Error         // why the last attempt to connect failed; nil once one has succeeded
	closed  bool
}

// New returns a link that has no connection yet.
func New(cfg Config) *Link {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Link{cfg: cfg, ctx: ctx, cancel: cancel, open: map[*Conn]struct{}{}, dials: map[candidate]*dial{}}
	l.established.Store(cfg.Established)
	return l
}

// Conn returns the live connection, or makes one. It tries until ctx ends or an error is fatal.
func (l *Link) Conn(ctx context.Context) (*Conn, error) { return l.await(ctx, false) }

// Try is like [Link.Conn], but also returns once every address has failed or exhausted its patience.
func (l *Link) Try(ctx context.Context) (*Conn, error) { return l.await(ctx, true) }

func (l *Link) await(ctx context.Context, oneRound bool) (*Conn, error) {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil, errClosed()
	}
	if c := l.use(); c != nil {
		l.mu.Unlock()
		return c, nil
	}
	if l.search == nil {
		l.startSearch()
	}
	s := l.search
	s.waiters++
	l.mu.Unlock()

	var failed <-chan struct{}
	if oneRound {
		failed = s.failed
	}
	select {
	case <-s.done:
		if s.err != nil {
			return nil, s.err
		}
		return s.conn, nil
	case <-failed:
		return nil, l.leave(s, errOneRound)
	case <-ctx.Done():
		err := l.leave(s, ctx.Err())
		l.noteFailure(err) // callers may all leave before a round of dials has failed
		return nil, err
	}
}

var errOneRound = errors.New("the first round of dials has failed")

func errClosed() *code.Error { return code.New(code.Closed, "the client is closed") }

// Current returns the live connection, nil when there is none at the moment.
func (l *Link) Current() *Conn {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.use()
}

// Unreachable returns why the link has no connection. It returns nil if there is one, or if no caller has
// asked for one since the last.
func (l *Link) Unreachable() *code.Error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failure == nil && l.search != nil {
		return l.errSilent()
	}
	return l.failure
}

func (l *Link) errSilent() *code.Error {
	return code.New(code.Unavailable, "no response from %v", l.cfg.Addresses)
}

// use returns the live connection, or nil. The connection stops being a spare. The caller holds mu.
func (l *Link) use() *Conn {
	if !l.connected() {
		return nil
	}
	if l.current.spare.Load() {
		l.current.spare.Store(false)
	}
	return l.current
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

// connect makes one connection and authenticates it.
func (l *Link) connect(ctx context.Context, address, token string, expires time.Time, dial dialFunc) (*Conn, *code.Error) {
	c, err := l.handshake(ctx, address, token, expires, dial)
	if errors.Is(err, code.Unauthenticated) && l.cfg.Credential != nil {
		// The cached token may be invalid before its expiry, after a key rotation or clock skew.
		renewing, cancel := context.WithTimeout(ctx, l.cfg.Pacer.Waits(address).Timeout())
		fresh, until, renewErr := l.cfg.Credential.Renew(renewing, token)
		cancel()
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
