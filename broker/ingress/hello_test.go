// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"strings"
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/code"
)

// The features are those that the released programs offer.
func TestOnlyOutdatedClientsAreRefused(t *testing.T) {
	f := start(t, nil)
	for _, tc := range []struct {
		client  string
		offered wire.Features
		refused bool
	}{
		{"margay-go/0.1.0", 1, true},
		{"margay-go/0.12.0", 0x744ffdf82afff, true},
		{"margay-go/0.13.0", 0xbaf44ffdf82afff, false},
		{"kafka transaction coordinator", 0x92008814227ff, false},
		{"margay-controlplane", 1 << 12, false},
		{"margay-broker", 1<<23 | wire.FeatureRouting, false},
		{"margay-schema-registry", 0x23ff, false},
		{"margay-copies", 0, false},
		{"the next release", wire.FeatureRouting | wire.FeatureStarts, false},
	} {
		l := f.lane(f.dial())
		hello := &wire.Hello{VersionMin: wire.Version, VersionMax: wire.Version, Features: tc.offered, Client: tc.client}
		var ok wire.HelloOk
		err := code.From(l.Call(hello, &ok))
		if !tc.refused {
			// A client of the previous release looks for each bit before it sends the request.
			if err != nil || !ok.Features.Has(tc.offered&wire.RetiredFeatures) {
				t.Errorf("%s: agreed on %#x: %v", tc.client, ok.Features, err)
			}
			continue
		}
		if err == nil || err.Class != code.ClassFatal || !strings.Contains(err.Message, "upgrade the client") {
			t.Errorf("%s: got %v, want a fatal error with the remedy", tc.client, err)
		}
	}
}
