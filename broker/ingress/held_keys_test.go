// SPDX-License-Identifier: Apache-2.0

package ingress

import (
	"testing"

	"margay.dev/wire"
)

func TestOnlyAClientWithItsFeatureIsToldOfHeldKeys(t *testing.T) {
	for features, want := range map[wire.Features]wire.Held{wire.RetiredFeatures: wire.HeldNot, served: wire.HeldKeys} {
		l := &lane{conn: &conn{}}
		l.conn.features.Store(uint64(features))
		infos := []wire.GroupInfo{{Held: wire.HeldKeys}, {Held: wire.HeldPaused}}
		l.hideHeldKeys(infos)
		if infos[0].Held != want || infos[1].Held != wire.HeldPaused {
			t.Errorf("with the features %#x, the reasons are %d and %d", features, infos[0].Held, infos[1].Held)
		}
	}
}
