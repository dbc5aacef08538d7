// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/link"
	"margay.dev/kafka/internal/protocol"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
	"margay.dev/wire/wait"
)

const (
	mechanismPlain = "PLAIN"
	// renewalRetry is the pause after a renewal that could not reach the control plane.
	renewalRetry = 5 * time.Second
)

// The steps of a login.
const (
	expectHandshake    = iota
	expectAuthenticate // SaslHandshake had version 1, so SaslAuthenticate follows
	expectBareToken    // SaslHandshake had version 0, so a SASL token follows without a request header
	loginDone
)

type loginState struct {
	step       int
	deadline   time.Time
	clientID   string
	succeeded  func()
	credential *credential // does not change once the login is done
}

// loggedIn may be called by the reader, or after the reader has ended.
func (c *conn) loggedIn() bool { return c.login.step == loginDone }

// deniedError is a failed login that the client should not retry.
type deniedError string

func (e deniedError) Error() string { return string(e) }

func handshakeError(err error) error {
	if errors.Is(err, io.EOF) {
		return err // a port check
	}
	return fmt.Errorf("%w: TLS handshake: %w", errLogin, err)
}

// sasl serves SaslHandshake and SaslAuthenticate.
func (c *conn) sasl(ctx context.Context, r *request) error {
	if err := r.decode(); err != nil {
		return err
	}
	var err error
	response := r.ResponseKind()
	switch out := response.(type) {
	case *kmsg.SASLHandshakeResponse:
		out.SupportedMechanisms = []string{mechanismPlain}
		switch mechanism := r.Request.(*kmsg.SASLHandshakeRequest).Mechanism; {
		case c.srv.dev() || c.login.step != expectHandshake:
			out.ErrorCode = errcode.IllegalSaslState
			err = errors.New("the connection needs no SASL handshake")
		case mechanism != mechanismPlain:
			out.ErrorCode = errcode.UnsupportedSaslMechanism
			err = fmt.Errorf("SASL mechanism %.40q is not supported: use PLAIN", mechanism)
		case out.Version == 0:
			c.login.step = expectBareToken
		default:
			c.login.step = expectAuthenticate
		}
		c.login.clientID = string(r.clientID)
	case *kmsg.SASLAuthenticateResponse:
		if c.login.step != expectAuthenticate {
			out.ErrorCode = errcode.IllegalSaslState
			err = errors.New("SaslAuthenticate must follow SaslHandshake")
			break
		}
		err = c.plainLogin(ctx, r.Request.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
		if err != nil {
			if _, denied := errors.AsType[deniedError](err); !denied {
				return fmt.Errorf("%w: %w", errLogin, err) // clients retry a disconnect, but not an error
			}
			out.ErrorCode, out.ErrorMessage = errcode.SaslAuthenticationFailed, new(err.Error())
		}
	}
	c.reply(r.correlation, response)
	if err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	return nil
}

// bareLogin serves the token that follows version 0 of the handshake. The response is an empty token.
func (c *conn) bareLogin(ctx context.Context, plain []byte) error {
	if err := c.plainLogin(ctx, plain); err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	c.drain() // the responder must not be writing to the socket
	return c.write([]byte{0, 0, 0, 0})
}

// plainLogin checks a SASL/PLAIN message (RFC 4616).
func (c *conn) plainLogin(ctx context.Context, message []byte) error {
	actAs, rest, _ := strings.Cut(string(message), "\x00")
	name, key, _ := strings.Cut(rest, "\x00")
	tenant, namespace, _ := strings.Cut(name, "/")
	if !control.ValidName(tenant) || !control.ValidName(namespace) || actAs != "" && actAs != name {
		return deniedError("the user name must be TENANT/NAMESPACE, such as default/default")
	}
	if !strings.HasPrefix(key, control.APIKeyPrefix) {
		return deniedError("the password must be an API key, which starts with " + control.APIKeyPrefix)
	}
	return c.logIn(ctx, tenant, namespace, key)
}

func (c *conn) devLogin(ctx context.Context, clientID string) error {
	c.login.deadline = time.Now().Add(c.srv.cfg.LoginTimeout) // the connection may have been idle
	c.login.clientID = clientID
	if err := c.logIn(ctx, control.DefaultTenant, control.DefaultNamespace, c.srv.cfg.DevKey); err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	return nil
}

// logIn opens the native connection and keeps it authenticated until ctx ends.
func (c *conn) logIn(ctx context.Context, tenant, namespace, key string) (err error) {
	timed, cancel := context.WithDeadline(ctx, c.login.deadline)
	defer cancel()
	if c.srv.dev() {
		c.login.credential = localCredential(c.srv.cfg.ControlPlane, key, c.srv.cfg.DevToken())
	} else {
		c.login.credential, err = c.srv.logins.credential(timed, key, c.user.Host)
	}
	if err != nil {
		return err
	}
	u := c.user
	u.Tenant, u.Namespace = tenant, namespace
	u.ControlPlane = c.login.credential.controlPlane
	u.ClientID = strings.ToValidUTF8(fmt.Sprintf("%.200s", c.login.clientID), "?")
	n, err := c.openForUser(timed)
	if err != nil {
		return err
	}
	presented, err := c.authenticate(timed, n)
	if err == nil && !u.HasGrants() {
		err = deniedError(fmt.Sprintf("the API key grants nothing in %s/%s", u.Tenant, u.Namespace))
	}
	if err != nil {
		n.Close()
		return err
	}
	u.Link = n
	c.login.step = loginDone
	c.login.succeeded()
	c.running.Go(func() { c.stop(c.keepAuthenticated(ctx, presented)) })
	return nil
}

// authenticate presents the user's token to the broker, and returns it.
func (c *conn) authenticate(ctx context.Context, n *link.Conn) (issuedToken, error) {
	rejected := ""
	for {
		t, err := c.login.credential.token(ctx, rejected)
		if err != nil {
			return issuedToken{}, err
		}
		var claims *token.Claims
		err = n.Authenticate(ctx, t.text)
		if err == nil {
			claims, err = c.srv.cfg.Broker.Verify(t.text)
		}
		switch {
		case err == nil:
			c.user.SetClaims(claims)
			return t, nil
		case errors.Is(err, code.Unauthenticated) && rejected == "":
			rejected = t.text // a change of roles revokes tokens, although the key stays valid
		case errors.Is(err, code.Opening): // the signing key is new, and the broker will learn of it
			if !wait.Sleep(ctx, 50*time.Millisecond) {
				return issuedToken{}, err
			}
		default:
			return issuedToken{}, err
		}
	}
}

// keepAuthenticated renews the token, and returns why the connection must close. While the control
// plane is unreachable, the broker decides how long an old token of the control plane lasts.
func (c *conn) keepAuthenticated(ctx context.Context, current issuedToken) error {
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-c.user.Link.Session.Done():
			return c.user.Link.Session.Err()
		case <-time.After(max(time.Until(current.renewAt), renewalRetry)):
		}
		timed, cancel := context.WithTimeout(ctx, protocol.RequestTimeout)
		next, err := c.authenticate(timed, c.user.Link)
		cancel()
		if err == nil {
			current = next
			continue
		}
		_, denied := errors.AsType[deniedError](err)
		// A stand-in token includes the grace, which the broker would otherwise add again.
		ended := !current.standInUntil.IsZero() && !time.Now().Before(current.standInUntil)
		if denied || ended {
			return fmt.Errorf("%w: renew token: %w", errLogin, err)
		}
	}
}
