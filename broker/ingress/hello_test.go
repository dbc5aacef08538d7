// SPDX-License-Identifier: Apache-2.0

package ingress_test

import (
	"strings"
	"testing"

	"margay.dev/wire"
	"margay.dev/wire/code"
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
