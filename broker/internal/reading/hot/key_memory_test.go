// SPDX-License-Identifier: Apache-2.0

package hot

import "testing"

func TestCachedValuesYieldMemoryToKeyIndexes(t *testing.T) {
	m := NewKeyMemory(32 << 20)
	v := Value{Data: make([]byte, MaxValue)}
	for _, step := range []struct{ growMiB, wantMiB int64 }{{0, 4}, {30, 2}, {3, 0}, {-33, 4}} {
		m.Grow(step.growMiB << 20)
		for i := range uint64(2000) {
			v.Offset = i / 2
			m.OfferValue(v)
		}
		if got, want := m.values.Bytes(), step.wantMiB<<20; got > want || got < want*9/10 {
			t.Fatalf("%+v: the cache holds %d bytes", step, got)
		}
	}
}
