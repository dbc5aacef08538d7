// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/router"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

type verifyFunc func(string) (*token.Claims, error)

func (f verifyFunc) Verify(tok string) (*token.Claims, error) { return f(tok) }

// routeTo makes the table name the broker at address as the leader of the log's only shard.
func routeTo(table *router.Table, log *control.Log, address string) {
	version := table.Load().Version() + 1
	table.Swap(router.New(version, "n1", []*router.Log{{
		ID: router.LogID(log.ID), Name: "default/default/" + log.Name, Info: log,
		Shards: []router.Shard{{Leader: "other", Address: address, Generation: version}},
	}}))
}

// startFollower starts a server that routes its log to leader.
func startFollower(t *testing.T, leader *front, edits ...func(*ingress.Config)) (*front, *router.Table) {
	table := router.NewTable("n1")
	routeTo(table, &leader.log, leader.addr)
	return startWith(t, leader.log, func(c *ingress.Config) {
		for _, edit := range edits {
			edit(c)
		}
		c.Table = table
		c.Peers = &ingress.Peers{Dial: func(ctx context.Context, address string) (session.Conn, error) {
			return session.DialQUIC(ctx, nil, address, leader.tls, session.Config{})
		}}
	}), table
}

func (f *front) wantRefusal(l *session.Lane, request wire.Frame, want code.Code) wire.Error {
	f.t.Helper()
	var e wire.Error
	if f.want(l, request, &e); e.Code != want {
		f.t.Errorf("%s: got %v, want %v", request.Type(), e.Err(), want)
	}
	return e
}

func TestPublishesAreForwardedInOrderWithTheCallersToken(t *testing.T) {
	leader := start(t, func(c *ingress.Config) {
		c.Verifier = verifyFunc(func(tok string) (*token.Claims, error) {
			claims, err := anybody{}.Verify(tok)
			if tok != "good" {
				claims.Grants = nil
			}
			return claims, err
		})
	})
	f, _ := startFollower(t, leader)
	c, ctl := f.client()
	l, publish := f.lane(c), &wire.Publish{Log: f.log.ID, Batch: one(t, 10)}
	for i := range uint64(100) {
		if err := l.SendFrame(1000+i, publish); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		h, _ := l.ReadHeader()
		body, err := l.AppendBody(nil)
		var ack wire.Published
		if err != nil || ack.Parse(body) != nil || 1000+ack.BaseOffset != h.Corr {
			t.Fatalf("response %+v: %+v, %v", h, ack, err)
		}
	}
	hosttest.Eventually(t, "the memory budget to be released", func() bool { return f.gauge("margay_inflight_bytes") == 0 })
	f.want(ctl, &wire.Auth{Token: "weak"}, &wire.AuthOk{})
	f.wantRefusal(l, publish, code.PermissionDenied)
}

func TestPublishIsForwardedOnlyOnce(t *testing.T) {
	leader := start(t, nil)
	middle, _ := startFollower(t, leader)
	f, _ := startFollower(t, middle)
	c, _ := f.client()
	e := f.wantRefusal(f.lane(c), &wire.Publish{Log: f.log.ID, Batch: one(t, 10)}, code.NotLeader)
	if e.Address != leader.addr || !e.Details.Set.Has(code.DetailShard) {
		t.Errorf("redirect %+v", e)
	}
}

func TestOnlyPublishesAreForwarded(t *testing.T) {
	f, _ := startFollower(t, start(t, nil))
	c, _ := f.client()
	for _, request := range []wire.Frame{
		&wire.Offsets{Log: f.log.ID},
		&wire.CursorList{Log: f.log.ID},
		&wire.CursorDelete{Log: f.log.ID, Name: "d", ID: [16]byte{1}},
		&wire.Subscribe{Log: f.log.ID, Shards: []wire.Start{{}}},
		&wire.Get{Log: f.log.ID, Keys: [][]byte{{'k'}}},
	} {
		if e := f.wantRefusal(f.lane(c), request, code.Unsupported); !strings.Contains(e.Message, "only publishes") {
			t.Errorf("%s: %s", request.Type(), e.Message)
		}
	}
}

func TestRouteChangesArePushed(t *testing.T) {
	f, table := startFollower(t, start(t, nil))
	c, _ := f.client()
	l := f.lane(c)
	var routes wire.Routes
	f.want(l, &wire.Follow{Log: f.log.ID}, &wire.Brokers{})
	f.next(l, &routes)
	routeTo(table, &f.log, f.addr)
	var moved wire.RouteChanges
	if f.next(l, &moved); len(moved.Changes) != 1 || moved.Changes[0] != (wire.RouteChange{Address: f.addr, Generation: 2}) {
		t.Errorf("after the move: %+v", moved)
	}
	table.Swap(router.New(3, "n1", nil))
	if f.next(l, &routes); len(routes.Shards) != 0 {
		t.Errorf("after the deletion: %+v", routes)
	}
}

func TestOnlyChangedRoutesArePushed(t *testing.T) {
	f, table := startFollower(t, start(t, nil))
	route := func(addresses ...string) {
		log := &router.Log{ID: router.LogID(f.log.ID), Name: "default/default/" + f.log.Name, Info: &f.log}
		for _, address := range addresses {
			log.Shards = append(log.Shards, router.Shard{Leader: "other", Address: address, Generation: 1})
		}
		table.Swap(router.New(table.Load().Version()+1, "n1", []*router.Log{log}))
	}
	route("a:1", "a:1", "a:1")
	l := f.lane(f.dial())
	features := sessiontest.Features | wire.FeatureRouting
	f.want(l, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: features}, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: "good"}, &wire.AuthOk{})
	f.want(l, &wire.Follow{Log: f.log.ID}, &wire.Brokers{})
	wantAll := func(when string, shards int) {
		t.Helper()
		var routes wire.Routes
		if f.next(l, &routes); len(routes.Shards) != shards {
			t.Errorf("%s: %+v, want %d shards", when, routes, shards)
		}
	}
	wantAll("at first", 3)
	route("a:1", "b:1", "a:1")
	var changes wire.RouteChanges
	f.next(l, &changes)
	if len(changes.Changes) != 1 || changes.Changes[0] != (wire.RouteChange{Shard: 1, Address: "b:1", Generation: 1}) {
		t.Errorf("after the move: %+v", changes)
	}
	route("a:1", "b:1", "a:1", "b:1")
	wantAll("after the growth", 4)
	table.Swap(router.New(9, "n1", nil))
	wantAll("after the deletion", 0)
}

func TestUnknownLogIsRetryableWithoutControlPlane(t *testing.T) {
	var current atomic.Bool
	f := start(t, func(c *ingress.Config) { c.Peers = &ingress.Peers{CatalogCurrent: current.Load} })
	c, _ := f.client()
	l := f.lane(c)
	for _, want := range []code.Code{code.Unavailable, code.NotFound} {
		f.wantRefusal(l, &wire.Lookup{Name: "default/default/new"}, want)
		f.wantRefusal(l, &wire.Publish{Log: batch.LogID{1}, Batch: one(t, 10)}, want)
		current.Store(true)
	}
}

func TestTokenGraceAppliesOnlyDuringAnOutage(t *testing.T) {
	for current, grace := range map[bool]time.Duration{true: time.Hour, false: 1500 * time.Millisecond} {
		f := start(t, func(c *ingress.Config) {
			c.Peers = &ingress.Peers{CatalogCurrent: func() bool { return current }, TokenGrace: grace}
			c.Wall = func() time.Time { return time.Now().Add(2 * time.Hour) } // tokens expire on arrival
		})
		c, began := f.dial(), time.Now()
		if err := f.lane(c).SendFrame(1, &wire.Auth{Token: "good"}); err != nil {
			t.Fatal(err)
		}
		hosttest.Eventually(t, "the connection to end", func() bool { return c.Err() != nil })
		if lived := time.Since(began); !errors.Is(c.Err(), code.Unauthenticated) || (!current && lived < grace) {
			t.Errorf("current = %v: closed after %v with %v", current, lived, c.Err())
		}
	}
}
