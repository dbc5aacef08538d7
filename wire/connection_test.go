// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"errors"
	"testing"

	"margay.dev/wire/code"
)

func TestNegotiate(t *testing.T) {
	const served, release013, release014 = FeatureStarts, 0xbaf44ffdf82afff, 0x3baf44ffdf82afff
	for _, tc := range []struct {
		name    string
		hello   *Hello
		version uint16 // 0 if the client is refused
		agreed  Features
	}{
		{"this release", NewHello("", FeatureStarts|FeatureRouting), 2, served},
		{"later release", &Hello{VersionMin: 2, VersionMax: 3, Features: FeatureStarts}, 2, served},
		{"later release that reuses bit 0", &Hello{VersionMin: 2, VersionMax: 3, Features: 1}, 2, 0},
		{"release 0.14", &Hello{VersionMin: 1, VersionMax: 1, Features: release014}, 1, served | CommonFeatures},
		{"release 0.13", &Hello{VersionMin: 1, VersionMax: 1, Features: release013}, 0, 0},
		{"only newer versions", &Hello{VersionMin: 3, VersionMax: 4}, 0, 0},
		{"no version", &Hello{}, 0, 0},
	} {
		version, agreed, err := tc.hello.Negotiate(served)
		if version != tc.version || agreed != tc.agreed || errors.Is(err, code.Unsupported) != (tc.version == 0) {
			t.Errorf("%s: got version %d, features %#x, error %v", tc.name, version, agreed, err)
		}
	}
}

// A broker of release 0.14 refuses a Hello without version 1, and withholds the features of absent bits.
func TestHelloSuitsThePreviousRelease(t *testing.T) {
	if hello := NewHello("", 0); hello.VersionMin != 1 || hello.Features != 1<<60|1<<61 {
		t.Errorf("got %+v", hello)
	}
}

func TestOnlyVersion1NeedsAFeatureBit(t *testing.T) {
	for _, tc := range []struct {
		ok      HelloOk
		refused bool
	}{
		{HelloOk{Version: 2}, false},
		{HelloOk{Version: 1, Features: featureHeldKeys}, false},
		{HelloOk{Version: 1}, true},
	} {
		if err := tc.ok.Check(); errors.Is(err, code.Unsupported) != tc.refused {
			t.Errorf("%+v: got %v", tc.ok, err)
		}
	}
}
