// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"runtime"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// The densest request of each kind is an array that claims an element for every few zero bytes.
func TestDecodingStaysWithinItsCharge(t *testing.T) {
	if raceDetector {
		t.Skip("under the race detector, growing a slice allocates twice")
	}
	const size = 16 << 10
	// The count includes other goroutines, so a result above the limit is measured again.
	allocated := func(key, version int16, body []byte) (n uint64) {
		for range 5 {
			r := kmsg.RequestForKey(key)
			r.SetVersion(version)
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			_ = r.ReadFrom(body)
			runtime.ReadMemStats(&after)
			if n = after.TotalAlloc - before.TotalAlloc; n <= decodeFactor*size {
				break
			}
		}
		return n
	}
	for key, a := range newAPIs() {
		for _, version := range []int16{a.minVersion, a.maxVersion} {
			for at := 0; at < 32 && a.handle != nil; at++ {
				for _, count := range []int{size - 64, size/2 - 64, size/4 - 64, 1 << 30} {
					r := kmsg.RequestForKey(key)
					r.SetVersion(version)
					body := make([]byte, size)
					if r.IsFlexible() {
						binary.PutUvarint(body[at:], uint64(count))
					} else {
						binary.BigEndian.PutUint32(body[at:], uint32(count))
					}
					if n := allocated(key, version, body); n > decodeFactor*size {
						t.Errorf("%s version %d: %d bytes per byte", kmsg.NameForKey(key), version, n/size)
					}
				}
			}
		}
	}
}
