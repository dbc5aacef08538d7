// SPDX-License-Identifier: Apache-2.0

package host

import (
	"testing"

	"margay.dev/broker/internal/hot"
)

func TestCachedValuesYieldMemoryToKeyIndexes(t *testing.T) {
	h := &Host{cfg: Config{KeyBytes: 32 << 20}}
	s := &Shard{host: h}
	v := hot.Value{Data: make([]byte, hot.MaxValue)}
	for _, step := range []struct{ growMiB, wantMiB int64 }{{0, 4}, {30, 2}, {3, 0}, {-33, 4}} {
		h.addKeyBytes(step.growMiB << 20)
		for i := range uint64(2000) {
			s.OfferValue(i/2, v)
		}
		if got, want := h.values.Bytes(), step.wantMiB<<20; got > want || got < want*9/10 {
			t.Fatalf("%+v: the cache holds %d bytes", step, got)
		}
	}
}
