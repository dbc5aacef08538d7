// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/golang-jwt/jwt/v5"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/internal/brokerapi"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/kafka/internal/sasl"
)

// graceSession is the session of a token that has expired, and that the token grace still admits. The grace lasts
// longer than this after an outage.
const graceSession = 25 * time.Second

// The steps of a SASL exchange.
const (
	expectHandshake    = iota // no exchange is in flight
	expectAuthenticate        // SaslHandshake had version 1, so SaslAuthenticate follows
	expectBareToken           // SaslHandshake had version 0, so SASL tokens follow without a request header
)

// sasl serves SaslHandshake and SaslAuthenticate.
func (c *conn) sasl(ctx context.Context, r *request) error {
	if err := r.decode(); err != nil {
		return err
	}
	var err error
	response := r.ResponseKind()
	switch out := response.(type) {
	case *kmsg.SASLHandshakeResponse:
		err = c.handshake(r, out)
	case *kmsg.SASLAuthenticateResponse:
		if c.login.step != expectAuthenticate {
			out.ErrorCode = errcode.IllegalSaslState
			err = errors.New("SaslAuthenticate must follow SaslHandshake")
			break
		}
		out.SASLAuthBytes, err = c.saslStep(ctx, r.Request.(*kmsg.SASLAuthenticateRequest).SASLAuthBytes)
		if err == nil {
			out.SessionLifetimeMillis = c.login.session.Milliseconds()
			break
		}
		denial, denied := errors.AsType[deniedError](err)
		if !denied {
			return fmt.Errorf("%w: %w", errLogin, err) // clients retry a disconnect, but not an error
		}
		out.ErrorCode, out.ErrorMessage = errcode.SaslAuthenticationFailed, new(string(denial))
	}
	c.reply(r.correlation, response)
	if err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	return nil
}

func (c *conn) handshake(r *request, out *kmsg.SASLHandshakeResponse) error {
	out.SupportedMechanisms = splitMechanisms(c.srv.cfg.Logins.Mechanisms)
	mechanism := r.Request.(*kmsg.SASLHandshakeRequest).Mechanism
	renews := c.login.session > 0 && mechanism == c.login.mechanism && out.Version > 0 // KIP-368
	switch {
	case c.srv.dev() || c.login.step != expectHandshake || (c.loggedIn() && !renews):
		out.ErrorCode = errcode.IllegalSaslState
		return errors.New("the connection needs no SASL handshake")
	case !slices.Contains(out.SupportedMechanisms, mechanism):
		out.ErrorCode = errcode.UnsupportedSaslMechanism
		return fmt.Errorf("SASL mechanism %.40q is not in kafka.mechanisms: use %s", mechanism, c.srv.offeredLogins())
	case out.Version == 0:
		c.login.step = expectBareToken
	default:
		c.login.step = expectAuthenticate
	}
	c.restartLoginTimeout()
	c.login.clientID = string(r.clientID)
	c.login.mechanism = mechanism
	c.login.certificate = nil // as in Kafka, SASL decides who the client is
	return nil
}

// offeredLogins lists the ways to log in, for the log.
func (s *Server) offeredLogins() string {
	var ways []string
	for _, mechanism := range splitMechanisms(s.cfg.Logins.Mechanisms) {
		ways = append(ways, "SASL/"+mechanism)
	}
	if s.cfg.Logins.ClientCAs != nil {
		ways = append(ways, "a certificate from kafka.client_ca")
	}
	return strings.Join(ways, " or ")
}

// bareLogin serves a token that follows version 0 of the handshake.
func (c *conn) bareLogin(ctx context.Context, message []byte) error {
	reply, err := c.saslStep(ctx, message)
	if err != nil {
		return fmt.Errorf("%w: %w", errLogin, err)
	}
	c.drain() // the responder must not be writing to the socket
	return c.write(append(binary.BigEndian.AppendUint32(nil, uint32(len(reply))), reply...))
}

// saslStep serves one message of the chosen mechanism. The last one logs the client in.
func (c *conn) saslStep(ctx context.Context, message []byte) (reply []byte, err error) {
	c.restartLoginTimeout() // the response to a renewal's handshake may have waited for a fetch
	switch {
	case c.login.mechanism == sasl.Plain:
		return nil, c.plainLogin(ctx, string(message))
	case c.login.mechanism == sasl.OAuthBearer:
		return nil, c.bearerLogin(ctx, string(message))
	case c.login.scram == nil:
		return c.scramChallenge(string(message))
	}
	return c.scramLogin(ctx, string(message))
}

func (c *conn) plainLogin(ctx context.Context, message string) error {
	scope, key, err := sasl.ParsePlain(message)
	if err != nil {
		return deniedError(err.Error())
	}
	return c.logIn(ctx, scope, keyProof{c.srv.logins.keys, key}, time.Time{})
}

func (c *conn) scramChallenge(first string) (challenge []byte, err error) {
	c.login.scram, err = sasl.StartSCRAM(c.login.mechanism, first, func(name brokerapi.LoginName) *brokerapi.SCRAM {
		l, _ := c.srv.cfg.Logins.Directory.KnownLogin(name)
		return l.SCRAM
	})
	if err != nil {
		return nil, deniedError(err.Error())
	}
	return []byte(c.login.scram.Challenge), nil
}

func (c *conn) scramLogin(ctx context.Context, final string) ([]byte, error) {
	exchange := c.login.scram
	c.login.scram = nil
	var signature string
	l, err := c.findLogin(ctx, exchange.User, func(l brokerapi.Login) error {
		var valid bool
		signature, valid = exchange.Verify(final, l.SCRAM) // also for an unknown user, who must take as long
		switch {
		case !l.Exists():
			return errors.New("there is no such key, or it needs `margay key update --scram`")
		case !valid:
			return errors.New("the password is wrong")
		}
		return nil
	})
	if err == nil {
		err = c.logIn(ctx, exchange.Scope, loginProof{c.srv.cfg.Logins.Directory, l.LoginRef}, time.Time{})
	}
	if err != nil {
		return nil, err
	}
	return []byte(signature), nil
}

func (c *conn) bearerLogin(ctx context.Context, message string) error {
	b, err := sasl.ParseBearer(message)
	if err != nil {
		return deniedError(err.Error())
	}
	// The expiry is not verified until the login has succeeded, so before that it may only refuse.
	var claims jwt.RegisteredClaims
	_, _, err = jwt.NewParser().ParseUnverified(b.Token, &claims)
	if err != nil || claims.ExpiresAt == nil {
		return deniedError("the bearer token must be a JWT with an expiry")
	}
	expires, cfg := claims.ExpiresAt.Time, &c.srv.cfg
	switch {
	case b.Provider == "" && !isProviderIssuer(claims.Issuer): // the broker ends the connection, after any token grace
		err = c.logIn(ctx, b.Scope, tokenProof{cfg.Broker, b.Token}, time.Time{})
	case expires.After(cfg.Logins.Wall()):
		err = c.logIn(ctx, b.Scope, idTokenProof{cfg.Logins.Directory, b, len(claims.Audience) > 0}, expires)
	default: // it has no grace, because an outage does not keep the provider from issuing the next
		err = deniedError("the provider's token has expired")
	}
	c.login.session = expires.Sub(cfg.Logins.Wall())
	if c.login.session < time.Millisecond { // zero would tell the client that the session never ends
		c.login.session = graceSession
	}
	return err
}

// isProviderIssuer reports whether an issuer can be a provider's. That of Margay's tokens is not a URL.
func isProviderIssuer(issuer string) bool {
	return strings.HasPrefix(issuer, "https://") || strings.HasPrefix(issuer, "http://") || issuer == "accounts.google.com"
}
