// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"strings"
	"testing"

	"margay.dev/broker/ingress"
	"margay.dev/broker/internal/hosttest"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/wire"
	"margay.dev/wire/await"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// The version and the features are those that the released programs offer.
func TestOnlyOutdatedClientsAreRefused(t *testing.T) {
	f := start(t, nil)
	for _, tc := range []struct {
		client  string
		offered wire.Features
		refused bool
	}{
		{"margay-go/0.1.0", 1, true},
		{"margay-go/0.12.0", 0x744ffdf82afff, true},
		{"margay-go/0.13.0", 0xbaf44ffdf82afff, true},
		{"margay-schema-registry/0.13.0", 0x23ff, true},
		{"margay-go/0.14.0", 0x3baf44ffdf82afff, false},
		{"kafka transaction coordinator", 0xbaf04ff9fc2a7ff, false},
		{"margay-copies", 0xbaf04ff9f82a5ff, false},
		{"margay-go", wire.CommonFeatures | wire.FeatureRouting | wire.FeatureStarts, false},
	} {
		l := f.lane(f.dial())
		hello := &wire.Hello{VersionMin: 1, VersionMax: 1, Features: tc.offered, Client: tc.client}
		var ok wire.HelloOk
		err := code.From(l.Call(hello, &ok))
		if !tc.refused {
			// A client of the previous release looks for these bits before it uses their features.
			if err != nil || ok.Version != 1 || !ok.Features.Has(tc.offered&wire.CommonFeatures) {
				t.Errorf("%s: agreed on version %d and %#x: %v", tc.client, ok.Version, ok.Features, err)
			}
			continue
		}
		if err == nil || err.Class != code.ClassFatal || !strings.Contains(err.Message, "upgrade the client") {
			t.Errorf("%s: got %v, want a fatal error with the remedy", tc.client, err)
		}
	}
}

func TestFormatWithSharedIDsServesNoOlderClient(t *testing.T) {
	f := start(t, nil)
	older := &wire.Hello{VersionMin: 1, VersionMax: 1, Features: 0x3baf44ffdf82afff, Client: "margay-go/0.14.0"}
	_, current := f.client()
	unauthenticated, authenticated := f.dial(), f.dial()
	f.want(f.lane(unauthenticated), older, &wire.HelloOk{})
	l := f.lane(authenticated)
	f.want(l, older, &wire.HelloOk{})
	f.want(l, &wire.Auth{Token: "t"}, &wire.AuthOk{})

	f.server.RequireFormat(control.FormatMinimum)
	if named := f.server.OlderClients(); len(named) != 1 || !strings.HasPrefix(named[0], `"margay-go/0.14.0" as default/test from 127.0.0.1:`) {
		t.Errorf("the older clients are %q", named)
	}
	f.server.RequireFormat(control.FormatSharedIDs)
	await.True(t, "the end of the older connections", func() bool { return authenticated.Err() != nil && unauthenticated.Err() != nil })
	err := code.From(f.lane(f.dial()).Call(older, &wire.HelloOk{}))
	if err == nil || err.Class != code.ClassFatal || !strings.Contains(err.Message, "upgrade the client") {
		t.Errorf("got %v, want a fatal error with the remedy", err)
	}
	f.want(current, &wire.Ping{}, &wire.Pong{})
}

func TestClientsLearnOfARiseOnTheLaneOfTheirRoutes(t *testing.T) {
	plane := hosttest.NewPlane()
	plane.SetFormat(control.FormatMinimum)
	f := &front{t: t, rig: hosttest.Start(t, memfs.New(nil), plane), ended: make(chan struct{})}
	f.serve(func(cfg *ingress.Config) { cfg.Host = f.rig.Host })
	var ok wire.HelloOk
	wantGranted := func(when string, want bool) {
		t.Helper()
		if ok.Features.Has(wire.FeatureIndependent) != want {
			t.Errorf("%s, the features are %#x", when, ok.Features)
		}
	}
	hello, conn := wire.NewHello("test", wire.FeatureIndependent), f.dial()
	l := f.lane(conn)
	f.want(l, hello, &ok)
	wantGranted("at version 9", false)
	f.want(l, &wire.Auth{Token: "t"}, &wire.AuthOk{})
	routes := f.lane(conn)
	f.want(routes, &wire.Follow{}, &wire.Brokers{})

	plane.SetFormat(control.FormatSharedIDs)
	f.next(routes, &ok)
	wantGranted("on the open lane", true)
	later := f.lane(conn)
	f.want(later, &wire.Follow{}, &wire.Brokers{})
	f.next(later, &ok)
	wantGranted("on a later lane", true)
	f.want(f.lane(f.dial()), hello, &ok)
	wantGranted("in a later handshake", true)
}
