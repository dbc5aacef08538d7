// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/sasl"
	"margay.dev/wire/control"
)

// Every login takes the same steps:
//
//  1. A SASL mechanism or the client's certificate yields a [proof].
//  2. A [credential] exchanges the proof for a token, or has the broker sign one during an outage.
//  3. The connection presents the token to the broker, which enforces grants, quotas and revocation.
//  4. A goroutine repeats steps 2 and 3 before the token expires, and if it is revoked.
//
// A failure of step 1 or 2 is reported late if the host has had many; see [conn.delayFailure].

type loginState struct {
	deadline    time.Time
	clientID    string
	certificate *clientCertificate // nil if the client has sent none, or uses SASL
	urgent      bool               // memory is short, so the deadline applies to every client

	step      int // step of the SASL exchange
	mechanism string
	scram     *sasl.SCRAM   // nil unless a challenge awaits its proof
	session   time.Duration // the time within which the client must authenticate again; zero if never

	done        bool // stays set while the client authenticates again
	credential  atomic.Pointer[credential]
	stopRenewal func()      // ends step 4, and waits for it
	lapsed      atomic.Bool // the client's token expired more than finishTimeout ago
}

// loggedIn may be called by the reader, or after the reader has ended.
func (c *conn) loggedIn() bool { return c.login.done }

// trusted reports whether the client may stay idle and send large requests. A client without SASL does not know
// that its first request logs it in.
func (c *conn) trusted() bool {
	implicit := c.srv.dev() || (c.login.certificate != nil && c.login.certificate.mapped)
	return c.loggedIn() || (implicit && !c.login.urgent)
}

// deniedError is a failed login that the client should not retry. The client sees only this text, and the log
// also has that of the errors that wrap it.
type deniedError string

func (e deniedError) Error() string { return string(e) }

func handshakeError(err error) error {
	if errors.Is(err, io.EOF) {
		return err // a port check
	}
	return fmt.Errorf("%w: TLS handshake: %w", errLogin, err)
}

// restartLoginTimeout extends the deadline of a connection that was allowed to be idle.
func (c *conn) restartLoginTimeout() {
	if c.trusted() {
		c.login.deadline = time.Now().Add(c.srv.cfg.LoginTimeout)
	}
}

func (c *conn) devLogin(ctx context.Context, clientID string) error {
	c.restartLoginTimeout()
	c.login.clientID = clientID
	scope := sasl.Scope{Tenant: control.DefaultTenant, Namespace: control.DefaultNamespace}
	if err := c.logIn(ctx, scope, nil, time.Time{}); err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	return nil
}

// findLogin returns the login with a name if it passes a check, which must refuse the zero value. The broker's
// copy may lack a key that was just created, so only the control plane's can deny a login. An unknown name and a
// wrong proof take the same path.
func (c *conn) findLogin(ctx context.Context, name brokerapi.LoginName, check func(brokerapi.Login) error) (brokerapi.Login, error) {
	directory := c.srv.cfg.Logins.Directory
	l, _ := directory.KnownLogin(name)
	cause := check(l)
	if cause == nil {
		return l, nil
	}
	ctx, cancel := context.WithDeadline(ctx, c.login.deadline)
	defer cancel()
	l, err := c.srv.logins.fetchLogin(ctx, directory, name, c.user.Host)
	if err != nil {
		c.delayFailure(ctx) // an outage must not lift the limit
		return l, fmt.Errorf("%.1100s: %w; cannot confirm that: %w", name, cause, err)
	}
	if cause := check(l); cause != nil {
		c.delayFailure(ctx)
		return l, fmt.Errorf("%w: %.1100s: %w", errInvalidKey, name, cause)
	}
	return l, nil
}

// delayFailure counts a failed login, and waits until the client may learn of it. The connection holds
// no place meanwhile, so that a crowd with stale credentials cannot keep valid clients out.
func (c *conn) delayFailure(ctx context.Context) {
	c.places.leave()
	c.srv.logins.throttle.Fail(ctx, c.user.Host)
}

// logIn authenticates the native connection with a proof, which is nil in developer mode. It keeps that up until
// ctx ends, or until expires if that is set. The grants select what the scope leaves empty.
func (c *conn) logIn(ctx context.Context, scope sasl.Scope, p proof, expires time.Time) error {
	timed, cancel := context.WithDeadline(ctx, c.login.deadline)
	defer cancel()
	next, err := c.credentialFor(timed, p)
	if err != nil {
		c.delayFailure(timed)
		return err
	}
	present := c.openSession
	if c.loggedIn() {
		c.login.stopRenewal() // or it could present the old token after the new one
		present = c.renewSession
	}
	c.login.credential.Store(next)
	notices, _ := c.suspension.Notices()
	presented, err := present(timed, scope)
	if err != nil {
		return err
	}
	c.login.lapsed.Store(false)
	c.suspension.Resume(notices)
	c.login.step = expectHandshake
	c.startRenewal(ctx, presented, expires)
	return nil
}

func (c *conn) credentialFor(ctx context.Context, p proof) (*credential, error) {
	if cfg := &c.srv.cfg; c.srv.dev() {
		return localCredential(cfg.ControlPlane, cfg.DevKey, cfg.DevToken()), nil
	}
	return c.srv.logins.credentialFor(ctx, p, c.user.Host)
}

// openSession opens the native connection, and completes the user.
func (c *conn) openSession(ctx context.Context, scope sasl.Scope) (issuedToken, error) {
	u := c.user
	u.ControlPlane = func() (*control.Client, error) { return c.login.credential.Load().controlPlane() }
	u.ClientID = strings.ToValidUTF8(fmt.Sprintf("%.200s", c.login.clientID), "?")
	n, err := c.openForUser(ctx)
	if err != nil {
		return issuedToken{}, err
	}
	presented, err := c.authenticate(ctx, n)
	if err == nil {
		u.Tenant = cmp.Or(scope.Tenant, control.SoleTenant(u.Claims().Tenant, u.Claims().Grants))
		u.Namespace = cmp.Or(scope.Namespace, control.SoleNamespace(u.Claims().Grants))
		err = c.requireGrants()
	}
	if err != nil {
		n.Close()
		return issuedToken{}, err
	}
	u.Link = n
	c.login.done = true
	c.places.leaveAnonymous()
	return presented, nil
}

// renewSession presents a client's next token.
func (c *conn) renewSession(ctx context.Context, scope sasl.Scope) (issuedToken, error) {
	u := c.user
	subject := u.Claims().Subject
	presented, err := c.authenticate(ctx, u.Link)
	if err != nil {
		return issuedToken{}, err
	}
	// The connection's state belongs to its first user. This is no denial: a new connection will work.
	moves := scope != sasl.Scope{} && scope != sasl.Scope{Tenant: u.Tenant, Namespace: u.Namespace}
	if moves || u.Claims().Subject != subject {
		return issuedToken{}, errors.New("the next token is for another user or namespace")
	}
	return presented, c.requireGrants()
}

func (c *conn) requireGrants() error {
	switch u := c.user; {
	case u.HasGrants():
		return nil
	case c.login.mechanism == sasl.OAuthBearer:
		return deniedError(fmt.Sprintf("the token grants nothing in %s/%s; the extension namespace=TENANT/NAMESPACE selects another", u.Tenant, u.Namespace))
	default:
		return deniedError(fmt.Sprintf("the API key grants nothing in %s/%s", u.Tenant, u.Namespace))
	}
}
