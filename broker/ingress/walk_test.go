// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire"
	"margay.dev/wire/batch"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// openFrames need no token.
var openFrames = []wire.Type{wire.TypeHello, wire.TypeAuth, wire.TypePing}

// device may use only its own keys.
const device = "default publish,subscribe:default/default/orders:device/d1/#"

// parseClaims treats a token as "TENANT GRANT...", held by d1.
func parseClaims(tok string) (*token.Claims, error) {
	fields := strings.Fields(tok)
	c := &token.Claims{Subject: "key", Name: "d1", Tenant: fields[0], ExpiresAt: time.Now().Add(time.Hour)}
	for _, text := range fields[1:] {
		g, err := token.ParseGrant(text)
		if err != nil {
			return nil, err
		}
		c.Grants = append(c.Grants, g)
	}
	return c, nil
}

func withGrants(c *ingress.Config) { c.Verifier = verifyFunc(parseClaims) }

func startGuarded(t *testing.T) *front {
	return startWith(t, hosttest.Log(func(l *control.Log) { l.Keep = control.KeepNewest }), withGrants)
}

// as returns a function that sends each request on a new lane of one connection. With an empty
// token it uses the control lane, the only one that such a client gets.
func (f *front) as(tok string) func(request, response wire.Frame) error {
	c := f.dial()
	first := f.lane(c)
	f.want(first, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features}, &wire.HelloOk{})
	if tok == "" {
		return first.Call
	}
	f.want(first, &wire.Auth{Token: tok}, &wire.AuthOk{})
	return func(request, response wire.Frame) error {
		l := f.lane(c)
		defer l.Reset(code.Cancelled)
		var err error
		hosttest.Eventually(f.t, "a final response", func() bool {
			err = l.Call(request, response)
			return !errors.Is(err, code.Opening) && !errors.Is(err, code.Unavailable)
		})
		if err == nil && request.Type() == wire.TypeFollow {
			return f.nextRoutes(l)
		}
		return err
	}
}

// errNoRoutes stands for the empty routes by which a broker refuses a Follow.
var errNoRoutes = errors.New("no routes")

func (f *front) nextRoutes(l *session.Lane) error {
	var routes wire.Routes
	if f.next(l, &routes); len(routes.Shards) == 0 {
		return errNoRoutes
	}
	return nil
}

func keyedBatch(t *testing.T, producer uint64, key, value string) batch.Batch {
	b := batch.NewBuilder(batch.Limits{})
	added := b.Add(batch.Record{Key: []byte(key), Value: []byte(value)})
	built, err := b.Build(producer, min(producer, 1), batch.None)
	if err = errors.Join(added, err); err != nil {
		t.Fatal(err)
	}
	return built
}

// guardedRequest is a request that needs a token.
type guardedRequest struct {
	request, response wire.Frame
	actions           string // each of these, granted on the log, suffices
	byKey             bool   // a grant on other keys does not
}

// guardedRequests returns one request of each type, about a key and a cursor of a cache.
func guardedRequests(t *testing.T, log control.Log, owner string) []guardedRequest {
	const writers, readers = "publish write", "subscribe read"
	const anyone = writers + " " + readers + " consume manage"
	id, key := log.ID, "device/"+owner+"/n"
	filter := wire.Filter{Kind: wire.FilterExact, Value: key}
	own := []wire.Filter{{Kind: wire.FilterPattern, Value: "device/d1/#"}}
	keep := wire.CallSettings{KeepMs: 1000}
	kept := wire.KeptProducer{State: id, Name: "p"}
	deleters := "manage"
	if owner == "d1" { // the holder of every token
		deleters = "subscribe manage"
	}
	return []guardedRequest{
		{&wire.Lookup{Name: log.FullName()}, &wire.LogInfo{}, anyone, false},
		{&wire.Follow{Log: id}, &wire.Brokers{}, anyone, false},
		{&wire.Offsets{Log: id}, &wire.OffsetsOk{}, "subscribe manage", false},
		{&wire.HoleList{Log: id}, &wire.Holes{}, "subscribe manage", false},
		{&wire.NextRecord{Log: id}, &wire.OffsetsOk{}, "subscribe manage", false},
		{&wire.Publish{Log: id, Batch: keyedBatch(t, 0, key, "1")}, &wire.Published{}, writers, true},
		{&wire.Call{CallSettings: keep, Publish: wire.Publish{Log: id, Batch: keyedBatch(t, 0, key, "1")}}, &wire.Published{}, writers, true},
		{&wire.Import{Log: id, Batch: keyedBatch(t, 0, key, "1")}, &wire.Published{}, "", false}, // it needs two actions
		{&wire.AwaitCall{Log: id}, &wire.CallOutcome{}, writers + " consume", false},
		{&wire.ProducerState{Log: id, Producer: 1}, &wire.ProducerLast{}, writers, false},
		{&wire.ProducerClose{Log: id, Producer: 1}, &wire.Done{}, writers, false},
		{&wire.KeptRequest{Log: id, Producer: kept}, &wire.ProducerLast{}, "write", false},
		{&wire.KeptRequest{Log: id, Forget: true, Producer: wire.KeptProducer{State: id}}, &wire.ProducerLast{}, "write", false},
		{&wire.Publish{Log: id, Kept: kept, Batch: keyedBatch(t, kept.ID(), key, "1")}, &wire.Published{}, "write", false},
		{&wire.SetLast{Log: id, ID: 2, GraceMs: 1000, Batch: keyedBatch(t, 2, key, "1")}, &wire.Done{}, writers, true},
		{&wire.ClearLast{Log: id, ID: 2}, &wire.Done{}, writers, false},
		{&wire.Subscribe{Log: id, Shards: []wire.Start{{}}, Filters: []wire.Filter{filter}}, &wire.Subscribed{}, "subscribe", true},
		{&wire.Subscribe{Log: id, Shards: []wire.Start{{}}, Filters: own, Durable: owner}, &wire.Subscribed{}, "subscribe", true},
		{&wire.CursorList{Log: id}, &wire.Cursors{}, "subscribe manage", false},
		{&wire.CursorDelete{Log: id, Name: owner, ID: batch.NewLogID()}, &wire.Done{}, deleters, true},
		{&wire.Trim{Log: id, Kind: wire.StartOffset}, &wire.Trimmed{}, "manage", false},
		{&wire.Compact{Log: id, ID: 1}, &wire.Compaction{}, "manage", false},
		{&wire.Erase{Log: id}, &wire.Erased{}, "manage", false},
		{&wire.FindLoss{Log: id}, &wire.Loss{}, "manage", false},
		{&wire.AcceptLoss{Log: id}, &wire.Done{}, "manage", false},
		{&wire.Get{Log: id, Keys: [][]byte{[]byte(key)}}, &wire.Got{}, readers, true},
		{&wire.List{Log: id, Filter: filter, Limit: 1}, &wire.Listed{}, readers, true},
		{&wire.GetNewest{Log: id, Keys: [][]byte{[]byte(key)}}, &wire.Newest{}, readers, true},
		{&wire.ListNewest{Log: id, Filter: filter, Limit: 1}, &wire.Newest{}, readers, true},
		{&wire.Scatter{Log: id}, &wire.Placement{}, writers, true},
		{&wire.Place{Log: id}, &wire.Placed{}, "manage", false},
		{&wire.Survey{Log: id, Shards: []uint32{0}}, &wire.Placement{}, anyone, false},
		{&wire.Count{Log: id, Filter: filter}, &wire.Counted{}, readers, true},
		{&wire.Watch{Log: id, ID: 1, Filter: filter}, &wire.Watched{}, readers, true},
		{&wire.GroupCommand{ID: [16]byte{1}, Log: id, Op: wire.GroupCreate, Group: "g"}, &wire.GroupDone{}, "consume manage", true},
		{&wire.GroupQuery{Log: id, Limit: 1}, &wire.GroupInfos{}, "consume manage", true},
		{&wire.Consume{Log: id, Group: "g", MaxInFlight: 1, Concurrency: 1, Shards: []uint32{0}}, &wire.Consumed{}, "consume", true},
		{&wire.Browse{Log: id, States: wire.MessageRecord, Limit: 1, Filter: filter}, &wire.Browsed{}, "consume", true},
		{&wire.ScheduleCommand{ID: [16]byte{1}, Log: id, Op: wire.ScheduleRun, Name: "s"}, &wire.ScheduleDone{}, "publish", true},
		{&wire.ScheduleCommand{ID: [16]byte{1}, Log: id, Op: wire.SchedulePause, Name: "s"}, &wire.ScheduleDone{}, "", false}, // it needs two actions
		{&wire.ScheduleQuery{Log: id}, &wire.Schedules{}, "publish consume manage", false},
		{&wire.ConnectionList{Limit: 1}, &wire.Connections{}, "", false},
		{&wire.ConnectionList{Tenant: log.Tenant, Limit: 1}, &wire.Connections{}, "", false},
		{&wire.ConnectionClose{Tenant: log.Tenant, ID: "0-1"}, &wire.Done{}, "", false},
		{&wire.Slot{Log: id, Producer: 9}, &wire.Done{}, "", false},
		{&wire.ListenerCall{Body: []byte("{}")}, &wire.ListenerReply{}, "", false},
		{&wire.CopyFrom{Log: id, ID: 1}, &wire.Done{}, "", false},
		{&wire.CopyRound{}, &wire.CopyEvent{}, "", false},
		{&wire.ReadCopy{Log: id, Kind: wire.CopyCommitted}, &wire.CopyBounds{}, "", false},
	}
}

// bareFrame is a frame of any type without a body.
type bareFrame struct {
	wire.Ping
	of wire.Type
}

func (f *bareFrame) Type() wire.Type { return f.of }

// Frames such as Settle and Commit are served only on a lane that an authorized request has opened.
func TestFrameWalkCoversEveryRequestType(t *testing.T) {
	f := startGuarded(t)
	covered := append(slices.Clone(openFrames), wire.TypeResponseLimit) // it concerns only its own lane
	for _, x := range guardedRequests(t, f.log, "d1") {
		covered = append(covered, x.request.Type())
	}
	for _, tok := range []string{"", "default *:*"} {
		call := f.as(tok)
		for n := range 256 {
			if of := wire.Type(n); !slices.Contains(covered, of) && !errors.Is(call(&bareFrame{of: of}, &wire.Done{}), code.Unsupported) {
				t.Errorf("the broker serves %s: add it to guardedRequests", of)
			}
		}
	}
}

func isDenied(err error) bool {
	return errors.Is(err, code.PermissionDenied) || errors.Is(err, errNoRoutes)
}

func TestFrameWalk(t *testing.T) {
	leader := startGuarded(t)
	follower, _ := startFollower(t, leader, withGrants)
	for name, f := range map[string]*front{"leader": leader, "forwarding broker": follower} {
		missing := f.log
		missing.ID, missing.Name = batch.NewLogID(), "missing"
		requests, absent := guardedRequests(t, f.log, "d2"), guardedRequests(t, missing, "d2")
		anonymous, foreign := f.as(""), f.as("other *:other/*/*")
		for i, x := range requests {
			if err := anonymous(x.request, x.response); !errors.Is(err, code.Unauthenticated) {
				t.Errorf("%s: %s without a token: %v", name, x.request.Type(), err)
			}
			got, want := foreign(x.request, x.response), foreign(absent[i].request, x.response)
			if (!errors.Is(got, code.NotFound) && !isDenied(got)) || want == nil || got.Error() != want.Error() {
				t.Errorf("%s: %s from another tenant: %v; for a missing log: %v", name, x.request.Type(), got, want)
			}
		}
		check := func(tok string, requests []guardedRequest, allowed func(guardedRequest) bool) {
			call := f.as(tok)
			for _, x := range requests {
				if err := call(x.request, x.response); isDenied(err) == allowed(x) {
					t.Errorf("%s: %s with %q: %v; want allowed = %v", name, x.request.Type(), tok, err, allowed(x))
				}
			}
		}
		for action := range strings.FieldsSeq("publish subscribe consume read write manage admin metrics") {
			check("default "+action+":default/default/*", requests, func(x guardedRequest) bool { return strings.Contains(x.actions, action) })
		}
		check("default *:default/default/another", requests, func(guardedRequest) bool { return false })
		check("default *:*", requests, func(x guardedRequest) bool { // no grant makes a client a broker
			return x.request.Type() != wire.TypeSlot && x.request.Type() != wire.TypeListenerCall
		})
		forDevices := func(x guardedRequest) bool {
			return strings.Contains(x.actions, "publish") || strings.Contains(x.actions, "subscribe")
		}
		check(device, guardedRequests(t, f.log, "d1"), func(x guardedRequest) bool {
			// No schedule's name is a device's key, and a Scatter concerns all keys.
			return forDevices(x) && x.request.Type() != wire.TypeScheduleCommand && x.request.Type() != wire.TypeScatter
		})
		check(device, requests, func(x guardedRequest) bool { return forDevices(x) && !x.byKey })
	}
}

func TestIncrementRevealsOnlyReadableKeys(t *testing.T) {
	leader := startGuarded(t)
	follower, _ := startFollower(t, leader, withGrants)
	const producer, secret = 9, 4711
	add := func(f *front, tok string, producer uint64, key, delta string) (revealed bool, err error) {
		var ack wire.Published
		err = f.as(tok)(&wire.Publish{Log: f.log.ID, Batch: keyedBatch(t, producer, key, delta), Derives: []wire.Derive{{Op: wire.OpAdd}}}, &ack)
		return slices.Contains(ack.Sums, secret), err
	}
	if revealed, err := add(leader, "default read,write:*", producer, "device/d2/n", "4711"); !revealed {
		t.Fatal(err)
	}
	for _, f := range []*front{leader, follower} {
		for _, tok := range []string{"default publish:*", "default write:*", "default publish:* subscribe:*:device/d1/#"} {
			for _, delta := range []string{"0", "9223372036854775807"} {
				if _, err := add(f, tok, 0, "device/d2/n", delta); !isDenied(err) {
					t.Errorf("%q adds %s: %v", tok, delta, err)
				}
			}
		}
		if _, err := add(f, device, 0, "device/d1/n", "1"); err != nil {
			t.Errorf("a device increments its own key: %v", err)
		}
		if revealed, _ := add(f, device, producer, "device/d1/n", "0"); revealed {
			t.Error("a retry under another producer's id revealed that producer's value")
		}
	}
}
