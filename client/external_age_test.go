// SPDX-License-Identifier: Apache-2.0

package client

import (
	"testing"
	"time"

	"margay.dev/wire"
)

func TestSlowOriginalStatesItsAgeWithoutANewFlag(t *testing.T) {
	l := &lane{r: &route{info: &wire.LogInfo{}}}
	for fence, marker := range map[bool]uint64{false: wire.SlowOriginal, true: wire.SlowOriginalFenceCopies} {
		a := Attempt{Producer: [16]byte{1}, Sequence: 1, Transit: 5 * time.Minute, FenceCopies: fence}
		if b := a.identify(l); b.DoubtMs != 300_000 || b.attempt != 0 || b.marker != marker {
			t.Errorf("%+v became %+v", a, b)
		}
	}
}
