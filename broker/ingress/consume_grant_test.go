// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/session"
	"margay.dev/wire/session/sessiontest"
	"margay.dev/wire/token"
)

// granted returns a connection whose token allows one action, and its control lane.
func (f *front) granted(a token.Action) (session.Conn, *session.Lane) {
	f.t.Helper()
	c := f.dial()
	l := f.lane(c)
	f.want(l, &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: sessiontest.Features}, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: string(a)}, &wire.AuthOk{})
	c.SetMaxFrame(wire.MaxFrame)
	return c, l
}

// Consume allows every group request. Manage allows changing and inspecting groups. Other actions
// allow nothing.
func TestGrantsOnGroups(t *testing.T) {
	f := startWith(t, hosttest.Log(func(l *control.Log) { l.Keep = control.KeepUnsettled }), func(cfg *ingress.Config) { cfg.Verifier = only{} })
	for _, x := range []struct {
		action            token.Action
		changes, consumes bool
	}{{token.Manage, true, false}, {token.Consume, true, true}, {token.Publish, false, false}, {token.Subscribe, false, false}} {
		_, l := f.granted(x.action)
		may := func(granted bool, request, response wire.Frame) {
			t.Helper()
			var e wire.Error
			if granted {
				f.want(l, request, response)
			} else if f.want(l, request, &e); e.Code != code.PermissionDenied {
				t.Errorf("%s: %v got %+v, want PermissionDenied", x.action, request.Type(), e)
			}
		}
		may(x.changes, &wire.GroupCommand{ID: [16]byte{1}, Log: f.log.ID, Op: wire.GroupCreate, Group: "workers"}, &wire.GroupDone{})
		may(x.changes, &wire.GroupQuery{Log: f.log.ID, Limit: 1}, &wire.GroupInfos{})
		may(x.consumes, &wire.Browse{Log: f.log.ID, Group: "workers", States: wire.MessageReady, Limit: 1, Filter: everyKey}, &wire.Browsed{})
		may(x.consumes, &wire.Consume{Log: f.log.ID, Group: "workers", MaxInFlight: 1, Concurrency: 1, Shards: []uint32{0}}, &wire.Consumed{})
	}
}

// A new token without the grant ends the consumer. Its messages go to others without using an
// attempt.
func TestConsumerEndsWithItsGrant(t *testing.T) {
	f := startWith(t, hosttest.Log(func(l *control.Log) { l.Keep = control.KeepUnsettled }), func(cfg *ingress.Config) {
		cfg.Verifier, cfg.MaxSubscriptions = only{}, 1
	})
	_, pub := f.granted(token.Publish)
	c, l := f.granted(token.Consume)
	f.want(l, &wire.GroupCommand{ID: [16]byte{1}, Log: f.log.ID, Op: wire.GroupCreate, Group: "workers"}, &wire.GroupDone{})
	x := f.consume(c, 10)
	var e wire.Error
	f.want(f.lane(c), &wire.Consume{Log: f.log.ID, Group: "workers", MaxInFlight: 1, Concurrency: 1, Shards: []uint32{0}}, &e)
	if e.Code != code.TooMany || e.Details.Subcode != code.SubscriptionLimit {
		t.Errorf("consumer over the connection's limit: got %+v, want TooMany with SubscriptionLimit", e)
	}
	f.push(pub, values(3)...)
	x.take(3)
	f.want(l, &wire.Auth{Token: string(token.Publish)}, &wire.AuthOk{})
	x.read(func() bool { return len(x.ends) > 0 })
	if end := x.ends[0]; end.Shard != wire.AllShards || end.Code != code.PermissionDenied {
		t.Errorf("got end %+v, want PermissionDenied for all shards", end)
	}
	c2, _ := f.granted(token.Consume)
	for _, m := range f.consume(c2, 10).take(3) {
		if m.attempt != 1 {
			t.Errorf("redelivered %v, want attempt 1", m)
		}
	}
}

func TestLookupWithoutAnyGrantHasItsSubcode(t *testing.T) {
	f := startWith(t, hosttest.Log(nil), func(cfg *ingress.Config) { cfg.Verifier = only{} })
	_, l := f.granted(token.Read) // it applies only to caches
	if e := f.wantRefusal(l, &wire.Lookup{Name: f.log.FullName()}, code.PermissionDenied); e.Details.Subcode != code.NoGrant {
		t.Errorf("got %+v, want the subcode %v", e, code.NoGrant)
	}
}
