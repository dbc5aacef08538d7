// SPDX-License-Identifier: Apache-2.0

package streams_test

import (
	"context"
	"fmt"
	"runtime"
	"strconv"
	"testing"
	"time"

	"margay.dev/broker"
	"margay.dev/client"
	"margay.dev/cluster/internal/scenario"
	"margay.dev/cluster/margaytest"
	"margay.dev/node"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// received returns the number of frame bytes that the node has read.
func received(t *testing.T, n *margaytest.Node) int {
	t.Helper()
	got, err := strconv.ParseFloat(metric(t, n, transport("margay_transport_in_bytes_total")), 64)
	if err != nil {
		t.Fatal(err)
	}
	return int(got)
}

// headers sends a header with this size and no body on each of count lanes, and waits until the
// node has read them.
func (r *raw) headers(n *margaytest.Node, typ wire.Type, size uint32, count int) {
	r.t.Helper()
	before := received(r.t, n)
	for range count {
		if err := r.lane().Write(wire.AppendHeader(nil, wire.Header{Type: typ, Size: size, Corr: 1})); err != nil {
			r.t.Fatal(err)
		}
	}
	await.True(r.t, "the headers to arrive", func() bool { return received(r.t, n) >= before+count*wire.HeaderSize })
}

// For every frame type, memory use follows the bytes received, not the declared size.
func TestHeadersCostNoMemory(t *testing.T) { scenario.Run(t, testHeadersCostNoMemory) }

func testHeadersCostNoMemory(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	r := dial(t, n).authenticate(n)
	l := r.lane()
	r.alive(l)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, typ := range []wire.Type{wire.TypeLookup, wire.TypeOffsets, wire.TypeTrim, wire.TypeSubscribe, wire.TypeCursorList, wire.TypeSetLast, wire.TypeProducerState} {
		r.headers(n, typ, wire.MaxFrame, 10)
		r.headers(n, typ, 1<<20, 10)
	}
	r.alive(l)
	runtime.ReadMemStats(&after)
	if grown := (after.TotalAlloc - before.TotalAlloc) >> 20; grown > 200 { // they declare 1,190 MiB
		t.Errorf("headers made the node allocate %d MiB", grown)
	}
	// A frame over its type's limit is skipped, and the response gives the limit.
	h, body := r.send(l, append(wire.AppendHeader(nil, wire.Header{Type: wire.TypeLookup, Size: 1 << 20, Corr: 77}), make([]byte, 1<<20)...))
	var e wire.Error
	if h.Type != wire.TypeError || e.Parse(body) != nil || e.Code != code.TooLarge || e.Details.Limit != wire.MaxFrameBeforeAuth {
		t.Errorf("a lookup of 1 MiB got %v %+v, want TooLarge with the limit", h.Type, e)
	}
	r.alive(l)
}

// Only received bytes use the broker's memory budget for publishes. Headers without bodies, large
// or numerous, block no other client.
func TestHeadersBlockNoOtherClient(t *testing.T) {
	const mib = 1 << 20
	for _, size := range []int{2 * mib, mib / 4, mib / 16} {
		scenario.Case(t, fmt.Sprint(size, " bytes"), func(t *testing.T) {
			n := margaytest.Start(t, margaytest.With(func(c *node.Config) {
				c.Limits = broker.Limits{InFlight: 4 * mib, InFlightConnection: 2 * mib}
			}))
			create(t, n, control.StreamSpec{Name: "s"})
			p := n.Connect().Publisher("s")
			for range 3 { // together they declare more than the budget
				dial(t, n).authenticate(n).headers(n, wire.TypePublish, uint32(size), 2*mib/size)
			}
			ctx, cancel := context.WithTimeout(t.Context(), patience/6) // far below the timeout for a body
			defer cancel()
			for range 20 {
				if _, err := p.Publish(ctx, client.Record{Value: make([]byte, 100<<10)}); err != nil {
					t.Fatalf("publish while other clients' frames are incomplete: %v", err)
				}
			}
		})
	}
}

// A connection that keeps opening lanes without a token is closed, and they are not read.
func TestLanesBeforeAuthentication(t *testing.T) { scenario.Run(t, testLanesBeforeAuthentication) }

func testLanesBeforeAuthentication(t *testing.T) {
	n := margaytest.Start(t)
	r := dial(t, n)
	r.want(r.ctl, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version}, &wire.HelloOk{})
	const lanes = 500
	before := received(t, n)
	for range lanes {
		l, err := r.conn.OpenLane(within(t))
		if err != nil {
			break
		}
		_ = l.Write([]byte{1}) // it may have been refused already
	}
	await.True(t, "the connection to be closed", func() bool { return r.conn.Err() != nil })
	if !sessiontest.ClosedWith(r.conn, code.Unauthenticated) {
		t.Errorf("the connection ended with %v", r.conn.Err())
	}
	await.True(t, "the lanes to be released", func() bool {
		open, err := strconv.Atoi(metric(t, n, transport("margay_transport_lanes")))
		return err == nil && open == 0
	})
	if got := received(t, n) - before; got > lanes/2 {
		t.Errorf("the node read %d bytes of %d lanes that it does not serve", got, lanes)
	}
}

// A subscriber cannot request a queue larger than the documented limit, which the error names.
func TestQueueLimitsAreBounded(t *testing.T) { scenario.Run(t, testQueueLimitsAreBounded) }

func testQueueLimitsAreBounded(t *testing.T) {
	n := margaytest.Start(t)
	create(t, n, control.StreamSpec{Name: "s"})
	r := dial(t, n).authenticate(n)
	var info wire.LogInfo
	r.want(r.lane(), &wire.Lookup{Name: "default/default/s"}, &info)
	sub := func(records, bytes uint32) *wire.Subscribe {
		return &wire.Subscribe{Log: info.Log, Shards: []wire.Start{{}}, QueueRecords: records, QueueBytes: bytes}
	}
	const maxRecords, maxBytes = 1 << 20, 64 << 20
	for _, c := range []struct {
		f     *wire.Subscribe
		limit uint64
	}{{sub(maxRecords+1, 0), maxRecords}, {sub(0, maxBytes+1), maxBytes}, {sub(1<<31, 1<<31), maxRecords}} {
		h, body := r.ask(r.lane(), c.f)
		var e wire.Error
		if h.Type != wire.TypeError || e.Parse(body) != nil || e.Code != code.TooLarge || e.Details.Limit != c.limit {
			t.Errorf("a queue of %d records and %d bytes got %v %+v, want TooLarge with the limit", c.f.QueueRecords, c.f.QueueBytes, h.Type, e)
		}
	}
	r.want(r.lane(), sub(maxRecords, maxBytes), &wire.Subscribed{})
}

// next reads one frame of a subscription.
func (r *raw) next(l *session.Lane) (wire.Header, []byte) {
	r.t.Helper()
	h, err := l.ReadHeader()
	if err != nil {
		r.t.Fatal(err)
	}
	body := make([]byte, h.Size)
	if err := l.ReadBody(body); err != nil {
		r.t.Fatal(err)
	}
	return h, body
}

// A subscription ends when its connection presents a token that no longer allows it.
func TestSubscriptionEndsWithItsGrant(t *testing.T) {
	subscribing := []token.Action{token.Subscribe}
	for name, c := range map[string]struct {
		tenant string
		grants []token.Grant
		ends   code.Code // 0 if it continues
	}{
		"another tenant":    {"stranger", nil, code.NotFound},
		"without the grant": {"default", []token.Grant{{Actions: []token.Action{token.Publish}, Resource: "default/default/s"}}, code.PermissionDenied},
		"other keys":        {"default", []token.Grant{{Actions: subscribing, Resource: "default/default/s", Keys: []string{"b/#"}}}, code.PermissionDenied},
		"the same grant":    {"default", []token.Grant{{Actions: subscribing, Resource: "default/default/s"}}, 0},
	} {
		scenario.Case(t, name, func(t *testing.T) {
			n := margaytest.Start(t)
			create(t, n, control.StreamSpec{Name: "s"})
			p := n.Connect().Publisher("s")
			prefix := "a/" + name
			r := dial(t, n).authenticate(n)
			l := r.lane()
			var info wire.LogInfo
			r.want(l, &wire.Lookup{Name: "default/default/s"}, &info)
			r.want(l, &wire.Subscribe{
				Log: info.Log, Shards: []wire.Start{{}}, Filters: []wire.Filter{{Kind: wire.FilterPattern, Value: prefix + "/#"}},
			}, &wire.Subscribed{})
			r.want(r.ctl, &wire.Auth{Token: n.Token(c.tenant, time.Hour, c.grants...)}, &wire.AuthOk{})
			if _, err := p.Publish(within(t), client.Record{Key: []byte(prefix + "/1"), Value: []byte("secret")}); err != nil {
				t.Fatal(err)
			}
			h, body := r.next(l)
			if c.ends == 0 {
				if h.Type != wire.TypeDeliver {
					t.Fatalf("a subscription that is still authorized got %v, want a delivery", h.Type)
				}
				return
			}
			var end wire.End
			if h.Type != wire.TypeEnd || end.Parse(body) != nil || end.Code != c.ends {
				t.Fatalf("got %v %+v, want End with %v", h.Type, end, c.ends)
			}
		})
	}
}

// flood publishes total records of size bytes and waits for all.
func flood(t *testing.T, n *margaytest.Node, total, size int) {
	t.Helper()
	ctx := within(t)
	p := n.Connect().Publisher("s")
	value := make([]byte, size)
	for range total {
		p.PublishAsync(ctx, client.Record{Value: value})
	}
	if err := p.Flush(ctx); err != nil {
		t.Fatal(err)
	}
}

// A subscriber that does not read delays a graceful stop by at most the grace period. Its
// connection is then closed.
func TestStopDoesNotWaitForStalledReaders(t *testing.T) {
	scenario.Run(t, testStopDoesNotWaitForStalledReaders)
}

func testStopDoesNotWaitForStalledReaders(t *testing.T) {
	n := margaytest.Start(t) // its grace period is one second
	create(t, n, control.StreamSpec{Name: "s", Fsync: new(control.FsyncNever)})
	r := dial(t, n).authenticate(n)
	l := r.lane()
	var info wire.LogInfo
	r.want(l, &wire.Lookup{Name: "default/default/s"}, &info)
	r.want(l, &wire.Subscribe{Log: info.Log, Shards: []wire.Start{{}}}, &wire.Subscribed{})
	flood(t, n, 400, 64<<10) // far more than the transport buffers
	began := time.Now()
	n.Stop()
	if took := time.Since(began); took > patience/6 {
		t.Errorf("the stop took %v", took)
	}
}

// R2: a position never passes an unreported loss. Records dropped after the last delivery are
// reported by the next progress frame at the latest, so records and gaps cover every offset.
func TestLossIsReportedBeforeThePositionPassesIt(t *testing.T) {
	scenario.Run(t, testLossIsReportedBeforeThePositionPassesIt)
}

func testLossIsReportedBeforeThePositionPassesIt(t *testing.T) {
	n := margaytest.Start(t, keepStalledReaders)
	create(t, n, control.StreamSpec{Name: "s", Fsync: new(control.FsyncNever)})
	r := dial(t, n).authenticate(n)
	l := r.lane()
	var info wire.LogInfo
	r.want(l, &wire.Lookup{Name: "default/default/s"}, &info)
	r.want(l, &wire.Subscribe{
		Log: info.Log, Shards: []wire.Start{{}}, Policy: wire.PolicyDropNew, QueueRecords: 8, QueueBytes: 1 << 20,
	}, &wire.Subscribed{})
	const total = 400
	flood(t, n, total, 64<<10)
	var next, lost uint64
	for noted := false; !noted || next < total; { // an idle subscription gets a progress frame within seconds
		h, body := r.next(l)
		switch h.Type {
		case wire.TypeDeliver:
			var d wire.Deliver
			if err := d.Parse(body); err != nil {
				t.Fatal(err)
			}
			for b := d.Batch; len(b) > 0; b = b[b.Size():] {
				one := b[:b.Size()]
				if one.BaseOffset() != next {
					t.Fatalf("got offset %d without a gap, want %d", one.BaseOffset(), next)
				}
				next = one.NextOffset()
			}
		case wire.TypeGap:
			var g wire.Gap
			if err := g.Parse(body); err != nil || g.From != next || g.To <= g.From || g.Reason != wire.GapDropped {
				t.Fatalf("at offset %d: got gap %+v, %v; want a gap of dropped records from there", next, g, err)
			}
			next, lost = g.To, lost+g.To-g.From
		case wire.TypeProgress:
			var p wire.Progress
			if err := p.Parse(body); err != nil || p.Next != next {
				t.Fatalf("deliveries and gaps reach offset %d, but the progress frame has %d, %v", next, p.Next, err)
			}
			noted = true
		default:
			t.Fatalf("the subscription got unexpected frame %v", h.Type)
		}
	}
	if lost == 0 {
		t.Error("no records were dropped, want the subscriber's queue to overflow")
	}
}
