// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"bytes"
	"encoding/binary"
	"runtime"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
)

func TestStoredNamesAreValidAndDistinct(t *testing.T) {
	long := strings.Repeat("x", 248)
	seen := map[string]bool{}
	for _, name := range []string{"orders", "Orders", "ORDERS", "_schemas", "schemas", "__", "...", long + "a", long + "b"} {
		stored := storedName(name)
		if !control.ValidName(stored) || seen[stored] {
			t.Errorf("%q is stored as %q", name, stored)
		}
		seen[stored] = true
	}
	if got := storedName("_schemas"); got != "schemas-d5c7fd93058838ea" { // existing topics depend on it
		t.Errorf("got %q", got)
	}
}

func TestProduceWithTooManyEntriesIsRefused(t *testing.T) {
	r := kmsg.ProduceRequest{Version: 9, Topics: make([]kmsg.ProduceRequestTopic, maxProduceEntries+1)}
	if entries, ok := decodeProduce(&kmsg.ProduceRequest{Version: 9}, r.AppendTo(nil)); ok {
		t.Errorf("decoded %d entries", entries)
	}
}

// FuzzDecodeProduce compares the listener's decoder with kmsg's.
func FuzzDecodeProduce(f *testing.F) {
	for version := range uint8(10) {
		r := kmsg.ProduceRequest{Version: int16(version), Acks: -1, Topics: []kmsg.ProduceRequestTopic{
			{Topic: "a", Partitions: []kmsg.ProduceRequestTopicPartition{{Partition: 1, Records: []byte("x")}, {}}},
		}}
		r.Topics[0].UnknownTags.Set(3, []byte("tag"))
		f.Add(version, r.AppendTo(nil))
	}
	f.Fuzz(func(t *testing.T, version uint8, body []byte) {
		got, want := kmsg.ProduceRequest{Version: int16(version % 10)}, kmsg.ProduceRequest{Version: int16(version % 10)}
		if _, ok := decodeProduce(&got, body); !ok || want.ReadFrom(body) != nil {
			return
		}
		if got.Acks != want.Acks || len(got.Topics) != len(want.Topics) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
		for i, topic := range want.Topics {
			for j, p := range topic.Partitions {
				if q := got.Topics[i].Partitions[j]; q.Partition != p.Partition || !bytes.Equal(q.Records, p.Records) {
					t.Fatalf("got %+v, want %+v", got, want)
				}
			}
		}
	})
}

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
