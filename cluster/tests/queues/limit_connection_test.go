// SPDX-License-Identifier: Apache-2.0

package queues_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/cache"
	"margay.dev/client"
	"margay.dev/cluster/tests/bubble"
	"margay.dev/node"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
)

// expectClose stops the slow link's loss. QUIC sends the reason for a close once, so if that packet
// is lost, an idle peer only times out.
func (w *world) expectClose() {
	if onSlowLink {
		w.b.Network.SetWeather(bubble.Weather{Delay: slowDelay})
	}
}

func connectionLimits() []limitCase {
	oversized := func(connect func(*world) *rawConn, limit uint32) func(*world) (error, error) {
		return func(w *world) (error, error) {
			w.expectClose()
			r := connect(w)
			w.must(r.lane().Write(wire.AppendHeader(nil, wire.Header{Type: wire.TypePublish, Corr: 1, Size: limit + 1})))
			return r.ended(), w.anonymous().login()
		}
	}
	return []limitCase{
		{"MaxFrame", code.Protocol, "exceeds 16777216", nil, oversized((*world).raw, wire.MaxFrame)},
		{"MaxFrameBeforeAuth", code.Protocol, "exceeds 65536", nil, oversized((*world).anonymous, wire.MaxFrameBeforeAuth)},
		{"DefaultConnections", code.TooMany, "4 connections", func(c *node.Config) { c.Limits.Connections = 4 }, exhaust(func(w *world, _ string) (func(), error) {
			r := w.anonymous()
			return func() { w.must(r.Close(0, "")) }, r.login()
		})},
		{"MaxLanes", errEnforced, "", func(c *node.Config) { c.Session.MaxLanes = 8 }, reachLanes},
		{"DefaultSubscriptions", code.TooMany, "4096 subscriptions", nil, openMany(4096, func(w *world, i int) (func(), error) {
			if i == 0 { // publishers fill the shared connection, so that all subscriptions use one other
				for range 64 {
					w.must(errOf(w.c.Publisher("q").Publish(w.promptly(), client.Record{})))
				}
			}
			s, err := w.c.Subscribe(w.promptly(), "q")
			return s.Close, err
		})},
		{"MaxWatches", code.TooMany, "10000 watches", nil, openMany(cache.MaxWatches, func(w *world, i int) (func(), error) {
			watch, err := w.c.Cache("q").Watch(w.promptly(), client.Key(fmt.Sprint(i)), client.FromNow())
			return watch.Close, err
		})},
		{"MaxHeld", code.TooMany, "100000 watches", nil, reachConnectionWatches},
		{"DefaultWatchBuffer", errEnforced, "", nil, reachWatchBuffer},
		{"maxFollowed", code.TooMany, "65536 followed logs", nil, reachFollowedLogs},
		{"DefaultInFlight", errEnforced, "", func(c *node.Config) { c.Limits.InFlight = 256 << 10 }, func(w *world) (error, error) {
			return reachInFlight(w, w.raw(), w.raw())
		}},
		{"DefaultInFlightConnection", errEnforced, "", func(c *node.Config) { c.Limits.InFlightConnection = 256 << 10 }, func(w *world) (error, error) {
			r := w.raw()
			return reachInFlight(w, r, r)
		}},
		{"OutboundBytes", errEnforced, "", func(c *node.Config) { c.Session.OutboundBytes = 64 << 10 }, func(w *world) (error, error) {
			r := w.raw()
			l := r.lane()
			var err error
			for i := 0; i < 1000 && err == nil; i++ {
				err = sendCopies(l, 100, lookupOf("q"))
				time.Sleep(time.Millisecond)
			}
			// The broker closes the lane after the queued responses. If they do not fit the
			// client's window, it resets the lane after its write timeout.
			ended := errors.Is(err, code.Closed) || errors.Is(err, code.Timeout)
			byBroker := ended && regexp.MustCompile("the peer has (closed|reset) the lane").MatchString(err.Error())
			return enforcedIf(byBroker, err), r.call(lookupOf("q"))
		}},
		{"maxAsked", errEnforced, "", nil, reachPendingSettlements},
		{"httpConnections", errEnforced, "", nil, reachHTTPConnections(256)},
		{"loginBurst loginRefill", code.Overloaded, "too many logins", nil, reachFailedLogins},
		boundary("maxBody", code.TooLarge, "65536", 64<<10, 1, func(w *world, n int) error {
			return w.tryCreate(control.StreamSpec{Name: strings.Repeat("x", n)})
		}),
		boundary("maxPath", code.TooLarge, "2048", 2<<10, 1, func(w *world, n int) error {
			queues := w.n.API().Logs(control.PresetQueue)
			return errOf(queues.Get(w.promptly(), control.DefaultTenant, control.DefaultNamespace, strings.Repeat("q", n)))
		}),
	}
}

// openMany reaches a limit at its default value: open must succeed exactly limit times.
func openMany(limit int, open func(w *world, i int) (free func(), err error)) func(*world) (error, error) {
	return func(w *world) (error, error) {
		w.skipIfShort()
		var free func()
		for i := range limit {
			var err error
			free, err = open(w, i)
			w.must(err)
		}
		refused := errOf(open(w, limit))
		free()
		return refused, errOf(open(w, limit))
	}
}

func reachLanes(w *world) (waited, resumed error) {
	r := w.raw()
	var l *session.Lane
	for range 7 { // the eighth is the control lane
		l = r.lane()
		w.must(roundTrip(l, lookupOf("q"), nil))
	}
	_, err := r.OpenLane(w.promptly())
	w.must(l.Close())
	return enforcedIf(strings.Contains(fmt.Sprint(err), "lanes_per_connection"), err), r.call(lookupOf("q"))
}

func reachConnectionWatches(w *world) (refused, resumed error) {
	w.skipIfShort()
	r := w.raw()
	var l *session.Lane
	for range cache.MaxHeld / cache.MaxWatches {
		l = r.lane()
		var frames []byte
		for id := range uint64(cache.MaxWatches) {
			frames = wire.AppendFrame(frames, id+1, &wire.Watch{Log: r.log.Log, ID: id + 1})
		}
		w.must(l.Send(frames))
		for range cache.MaxWatches {
			w.must(nextResponse(l, nil))
		}
	}
	another := &wire.Watch{Log: r.log.Log, ID: 1}
	refused = r.call(another)
	l.Reset(code.Cancelled)
	time.Sleep(soon)
	return refused, r.call(another)
}

func reachFollowedLogs(w *world) (refused, resumed error) {
	w.skipIfShort()
	r := w.raw()
	l := r.lane()
	var frames []byte
	for i := range 65536 {
		frames = wire.AppendFrame(frames, 1, &wire.Follow{Log: batch.LogID{1, byte(i), byte(i >> 8)}})
	}
	w.must(l.Write(frames))
	w.must(roundTrip(l, lookupOf("q"), nil)) // a successful Follow has no response
	refused = roundTrip(l, &wire.Follow{Log: r.log.Log}, nil)
	w.must(sendCopies(l, 1, &wire.Follow{Log: batch.LogID{1}, Stop: true}))
	w.must(sendCopies(l, 1, &wire.Follow{Log: r.log.Log}))
	return refused, roundTrip(l, lookupOf("q"), nil)
}

// reachInFlight holds most of the budget in a publish that cannot flush. A publish to a memory log,
// which needs no flush, then succeeds only if it fits in the remainder.
func reachInFlight(w *world, holder, r *rawConn) (waited, resumed error) {
	w.must(w.tryCreate(control.StreamSpec{Storage: new(control.StorageMemory)}))
	release := w.blockFlushes()
	w.must(sendCopies(holder.lane(), 1, holder.publish(200<<10, 0)))
	time.Sleep(soon)
	l := r.lane()
	w.must(roundTrip(l, lookupOf("s"), &r.log))
	w.must(roundTrip(l, r.publish(10<<10, 0), nil))
	large := r.publish(100<<10, 0)
	return waitsUntil(release, func() error { return roundTrip(l, large, nil) })
}

// reachPendingSettlements uses a Ping as a probe: a consume lane refuses it as soon as it is read.
func reachPendingSettlements(w *world) (waited, resumed error) {
	r := w.raw()
	below, above := r.lane(), r.lane()
	var joined wire.Consumed
	w.must(errors.Join(roundTrip(below, r.consume(0), nil), roundTrip(above, r.consume(0), &joined)))
	release := w.blockShard()
	settle := &wire.Settle{
		GroupID: joined.GroupID, Generation: joined.Shards[0].Generation,
		Runs: []wire.SettleRun{{Op: wire.SettleAck, HandOut: 1, Count: 1}},
	}
	const fit = (163_840 - 256) / 257 // the probe counts too
	w.must(errors.Join(sendCopies(below, fit, settle), sendCopies(above, fit+1, settle)))
	if err := roundTrip(below, &wire.Ping{}, nil); !strings.Contains(fmt.Sprint(err), "not allowed") {
		w.t.Errorf("below the limit: %v", err)
	}
	return waitsUntil(release, func() error { return roundTrip(above, &wire.Ping{}, nil) })
}

func reachHTTPConnections(limit int) func(*world) (error, error) {
	return func(w *world) (error, error) {
		if limit > 1000 {
			w.skipIfShort()
		}
		_, address, _ := strings.Cut(w.n.Context().HTTP, "://")
		ctx, cancel := context.WithTimeout(w.t.Context(), soon)
		defer cancel()
		var conns []net.Conn
		for range limit {
			if c, err := w.b.Network.Dial(ctx, "tcp", address); err == nil { // a few are already in use
				conns = append(conns, c)
			}
		}
		api := w.n.API()
		return waitsUntil(func() {
			for _, c := range conns {
				w.must(c.Close())
			}
		}, func() error { return errOf(api.Status(w.t.Context())) })
	}
}

func reachFailedLogins(w *world) (refused, resumed error) {
	api, err := control.NewClient(control.ClientConfig{Address: w.n.Context().HTTP, CA: []byte(w.n.Context().CA), APIKey: "mgk_wrong", Dial: w.b.Network.Dial})
	w.must(err)
	defer api.Close()
	for i := range 20 {
		if _, err := api.Exchange(w.promptly()); !errors.Is(err, code.Unauthenticated) {
			w.t.Fatalf("login %d: %v", i, err)
		}
	}
	_, refused = api.Exchange(w.promptly())
	time.Sleep(3 * time.Second)
	return refused, errOf(w.n.API().Exchange(w.promptly()))
}

// timeLimits are the limits on waiting. Each case also checks how long the wait took.
func timeLimits() []limitCase {
	blocked := func(d time.Duration, request func(*rawConn) wire.Frame) func(*world) (error, error) {
		return func(w *world) (error, error) {
			r := w.raw()
			call := func() error { return r.call(request(r)) }
			release := w.blockShard()
			refused := w.takes(d, call)
			release()
			return refused, call()
		}
	}
	outage := func(d time.Duration, call func(*world) error) func(*world) (error, error) {
		return func(w *world) (error, error) {
			w.must(call(w))
			w.n.Stop()
			err := w.takes(d, func() error { return call(w) })
			w.n.Boot()
			return enforcedIf(errors.Is(err, code.Timeout) || errors.Is(err, code.Unavailable), err), call(w)
		}
	}
	closes := func(d time.Duration, connect func(*world) *rawConn) func(*world) (error, error) {
		return func(w *world) (error, error) {
			w.expectClose()
			return w.takes(d, connect(w).ended), w.anonymous().login()
		}
	}
	return []limitCase{
		{"DefaultAuthTimeout", code.Unavailable, "authenticate in time", nil, closes(10*time.Second, (*world).anonymous)},
		{"TokenLife expiryGrace", code.Unauthenticated, "expired", nil, closes(15*time.Minute+5*time.Second, (*world).raw)},
		{"Idle", code.Unavailable, "no recent network activity", nil, func(w *world) (error, error) {
			r := w.raw()
			w.b.Network.CutOff(bubble.NodeAddress().Addr())
			refused := w.takes(30*time.Second, r.ended)
			w.b.Network.Heal()
			return refused, w.anonymous().login()
		}},
		{"WriteTimeout", errEnforced, "", nil, func(w *world) (error, error) {
			r := w.raw()
			l := r.lane()
			w.must(l.Write(wire.AppendFrame(nil, 1, lookupOf("q"))[:wire.HeaderSize+1]))
			err := w.takes(30*time.Second, func() error { return nextResponse(l, nil) })
			return enforcedIf(err != nil, "a partial frame got a response"), r.call(lookupOf("q"))
		}},
		{"joinWithin", code.Timeout, "within 10s", nil, blocked(10*time.Second, func(r *rawConn) wire.Frame { return r.consume(0) })},
		{"trimWithin", code.Timeout, "", nil, blocked(30*time.Second, func(r *rawConn) wire.Frame { return &wire.Trim{Log: r.log.Log, Kind: wire.StartOffset} })},
		{"MaxWait", code.Timeout, "within 30s", nil, func(w *world) (error, error) {
			r := w.raw()
			get := &wire.Get{Log: r.log.Log, Keys: [][]byte{{'k'}}, AtLeast: 1}
			refused := w.takes(30*time.Second, func() error { return r.call(get) })
			w.pushRecord(client.Record{Key: []byte("k")}, client.IfAbsent())
			return refused, r.call(get)
		}},
		{"DefaultDeliveryTimeout", errEnforced, "", nil, outage(2*time.Minute, func(w *world) error {
			return errOf(w.q.Push(w.t.Context(), client.Record{}))
		})},
		{"DefaultRequestTimeout", errEnforced, "", nil, outage(30*time.Second, func(w *world) error {
			return errOf(w.c.Offsets(w.t.Context(), "q"))
		})},
	}
}

// replicationLimits run on three brokers.
func replicationLimits() []limitCase {
	partition := func(w *world) { w.b.Network.Cut(bubble.NodeAddress().Addr(), bubble.NodeAddress().Addr()) }
	heal := func(w *world) error {
		w.b.Network.Heal()
		return errOf(w.q.Push(w.t.Context(), client.Record{}))
	}
	return []limitCase{
		boundary("MaxReplicas", code.BadRequest, "between 1 and 7", control.MaxReplicas+1, 3, func(w *world, n int) error {
			return w.tryCreate(control.StreamSpec{Replicas: &n})
		}),
		// Either the leader reports its expired lease, or an election has already begun.
		{"LeaseDuration", code.Unavailable, "leader", nil, func(w *world) (error, error) {
			r := w.raw()
			partition(w)
			time.Sleep(1500 * time.Millisecond)
			return r.call(&wire.Offsets{Log: r.log.Log}), heal(w)
		}},
		{"commitTimeout", code.OutcomeUnknown, "", nil, func(w *world) (error, error) {
			r := w.raw()
			release := w.blockFlushes()
			refused := w.takes(5*time.Second, func() error { return r.call(r.publish(1, 0)) })
			release()
			return refused, heal(w)
		}},
		{"maxUncommitted", code.Overloaded, "is full", func(c *node.Config) { c.Limits.InFlightConnection = 128 << 20 }, func(w *world) (error, error) {
			w.skipIfShort()
			r := w.raw()
			l := r.lane()
			partition(w)
			w.must(sendCopies(l, 60, r.publish(1<<20, 0))) // fits in this limit plus the inbox
			w.must(roundTrip(l, lookupOf("q"), nil))
			w.must(sendCopies(l, 10, r.publish(1<<20, 0)))
			return nextResponse(l, nil), heal(w)
		}},
		{"maxConnections", errEnforced, "", nil, reachHTTPConnections(4096)},
	}
}

// The broker stops reading a lane whose client does not read large responses.
func TestUnreadLanesDoNotStallTheirConnection(t *testing.T) {
	run(t, nil, client.GroupConfig{}, func(t *testing.T, w *world) {
		key := make([]byte, batch.MaxKey)
		w.pushRecord(client.Record{Key: key, Value: make([]byte, 100<<10)}, client.IfAbsent())
		r := w.raw()
		gets := slices.Repeat(wire.AppendFrame(nil, 1, &wire.Get{Log: r.log.Log, Keys: [][]byte{key}}), 200)
		for range 3 {
			w.must(r.lane().Send(gets))
		}
		time.Sleep(soon)
		began := time.Now()
		if err := r.call(r.publish(1<<20, 0)); err != nil || time.Since(began) > soon+slack(15*time.Second) {
			t.Errorf("a publish on another lane took %v: %v", time.Since(began), err)
		}
	})
}
