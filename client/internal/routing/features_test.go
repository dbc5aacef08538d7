// SPDX-License-Identifier: Apache-2.0

package routing

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"margay.dev/client/internal/backoff"
	"margay.dev/client/internal/link"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/session"
)

// greetAndFollow accepts a connection, grants some features, and returns it with the lane of its routes.
func greetAndFollow(t *testing.T, l *session.MemoryListener, granted wire.Features) (session.Conn, *session.Lane) {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn, err := l.Accept(t.Context())
	must(err)
	t.Cleanup(func() { _ = conn.Close(code.Closed, "") })
	control, err := conn.AcceptLane(t.Context())
	must(err)
	must(control.SendFrame(1, &wire.HelloOk{Version: wire.Version, Features: granted}))
	must(control.SendFrame(2, &wire.AuthOk{}))
	routes, err := conn.AcceptLane(t.Context())
	must(err)
	return conn, routes
}

func TestOffersFollowsTheFormatVersion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := session.ListenMemory(session.Config{})
		t.Cleanup(func() { _ = l.Close() })
		rng := backoff.NewRand(rand.New(rand.NewPCG(1, 1)))
		connected := make(chan *Router, 1)
		go func() {
			r, err := Connect(t.Context(), link.Config{
				Addresses: []string{"node"}, Pacer: link.NewPacer(time.Second, rng), Rand: rng, Logger: slog.New(slog.DiscardHandler),
				Dial: func(ctx context.Context, _ string, _ link.DialOptions) (session.Conn, error) {
					return l.DialBuffered(ctx, l.Addr())
				},
			})
			if err != nil {
				t.Error(err)
				return
			}
			r.Learn(&wire.LogInfo{Log: batch.LogID{1}, Shards: []wire.Route{{}}})
			r.WatchShards(batch.LogID{1}, 1, func(int) {})
			connected <- r
		}()
		conn, routes := greetAndFollow(t, l, 0)
		r := <-connected
		defer r.Close()
		wantOffered := func(when string, want bool) {
			t.Helper()
			synctest.Wait()
			if r.Offers(wire.FeatureIndependent) != want {
				t.Errorf("%s, Offers returns %v", when, !want)
			}
		}
		wantOffered("at version 9", false)

		if err := routes.SendFrame(0, &wire.HelloOk{Version: wire.Version, Features: wire.FeatureIndependent}); err != nil {
			t.Fatal(err)
		}
		wantOffered("after the rise", true)

		_ = conn.Close(code.Unavailable, "restored from an old backup")
		conn, _ = greetAndFollow(t, l, 0)
		wantOffered("after the restore", false)

		_ = conn.Close(code.Unavailable, "raised while the client was away")
		greetAndFollow(t, l, wire.FeatureIndependent)
		wantOffered("after a rise without a connection", true)
	})
}
