// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"errors"
	"net"
	"sync/atomic"
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// revocable accepts every token, until it revokes the token "old".
type revocable struct{ revoked atomic.Bool }

func (r *revocable) Verify(tok string) (*token.Claims, error) {
	claims, err := anybody{}.Verify(tok)
	if err != nil {
		return nil, err
	}
	claims.Sources = []string{tok}
	if r.Revoked(claims) {
		return nil, token.ErrRevoked
	}
	return claims, nil
}

func (r *revocable) Revoked(c *token.Claims) bool { return r.revoked.Load() && c.Sources[0] == "old" }

// offerSuspension authenticates a connection with the token "old", and returns its control lane.
func (f *front) offerSuspension(c session.Conn) *session.Lane {
	f.t.Helper()
	l := f.lane(c)
	hello := &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features | wire.FeatureSuspension}
	f.want(l, hello, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: "old"}, &wire.AuthOk{})
	return l
}

func TestSuspendedConnectionHasNoAccess(t *testing.T) {
	var tokens revocable
	f := start(t, func(c *ingress.Config) { c.Verifier = &tokens })
	c, err := f.memory.Dial(hosttest.Within(t), &net.TCPAddr{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close(0, "")
	control, subscription := f.offerSuspension(c), f.lane(c)
	f.want(subscription, &wire.Subscribe{Log: f.log.ID, Shards: []wire.Start{{Kind: wire.StartOffset}}}, &wire.Subscribed{})
	expectRefused := func(request wire.Frame) {
		t.Helper()
		var refusal wire.Error
		f.want(control, request, &refusal)
		if !errors.Is(refusal.Err(), code.Unauthenticated) {
			t.Errorf("%s: %v", request.Type(), refusal.Err())
		}
	}

	tokens.revoked.Store(true)
	f.server.CloseRevoked()
	f.next(control, &wire.Goodbye{})
	for {
		h, err := subscription.ReadHeader()
		if err != nil {
			t.Fatal(err)
		}
		if h.Type == wire.TypeEnd {
			break
		}
	}
	offsets := &wire.Offsets{Log: f.log.ID}
	expectRefused(offsets)
	expectRefused(&wire.Publish{Log: f.log.ID, Batch: one(t, 1)})
	expectRefused(&wire.Auth{Token: "old"})
	expectRefused(offsets)

	f.want(control, &wire.Auth{Token: "new"}, &wire.AuthOk{})
	f.want(control, offsets, &wire.OffsetsOk{})
}

func TestRemoteClientIsNeverSuspended(t *testing.T) {
	var tokens revocable
	f := start(t, func(c *ingress.Config) { c.Verifier = &tokens })
	control := f.offerSuspension(f.dial())
	tokens.revoked.Store(true)
	f.server.CloseRevoked()
	if h, err := control.ReadHeader(); err == nil {
		t.Errorf("got %s, want the connection to close", h.Type)
	}
}
