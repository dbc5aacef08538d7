// SPDX-License-Identifier: Apache-2.0

package memory

import "testing"

func TestSmallRequestNeverGetsLargeBuffer(t *testing.T) {
	for _, size := range []int{0, 1024, 1025, 32 << 10, 1 << maxBufferBits, 1<<maxBufferBits + 1} {
		PutBuffer(GetBuffer(8 << 20))
		if got := cap(*GetBuffer(size)); got < size || got > max(4*size, 2<<minBufferBits) {
			t.Errorf("a request for %d bytes got %d", size, got)
		}
	}
}
