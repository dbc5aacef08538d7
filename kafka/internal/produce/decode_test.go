// SPDX-License-Identifier: Apache-2.0

package produce

import (
	"bytes"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestProduceWithTooManyEntriesIsRefused(t *testing.T) {
	r := kmsg.ProduceRequest{Version: 9, Topics: make([]kmsg.ProduceRequestTopic, MaxEntries+1)}
	if entries, ok := Decode(&kmsg.ProduceRequest{Version: 9}, r.AppendTo(nil)); ok {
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
		if _, ok := Decode(&got, body); !ok || want.ReadFrom(body) != nil {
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
