// SPDX-License-Identifier: Apache-2.0

package hash

import "testing"

// The values are the Java client's, as the tests of segmentio/kafka-go list them.
func TestMurmur2AgreesWithJava(t *testing.T) {
	for key, want := range map[string]uint32{
		"kafka": 0xd067cf64, "giberish123456789": 0x8f552b0c, "1234": 0x9fc97b14, "234": 0xe7c009ca,
		"34": 0x873930da, "4": 0x5a4b5ca1,
	} {
		if got := Murmur2Shard([]byte(key), 1000); murmur2([]byte(key)) != want || got != want&0x7fffffff%1000 {
			t.Errorf("%q: hash %#x in shard %d, want %#x", key, murmur2([]byte(key)), got, want)
		}
	}
}
