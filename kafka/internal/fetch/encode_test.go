// SPDX-License-Identifier: Apache-2.0

package fetch

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func TestPartsAddUpToTheWholeResponse(t *testing.T) {
	for version := int16(4); version <= kmsg.NewPtrFetchResponse().MaxVersion(); version++ {
		r := kmsg.NewPtrFetchResponse()
		r.Version = version
		for i, sizes := range [][]int{{minUncopied, 0, 300}, {}, {minUncopied - 1, minUncopied + 1, 3 << 20}} {
			topic := kmsg.FetchResponseTopic{Topic: "topic"[:i+1], TopicID: [16]byte{byte(i)}}
			for j, size := range sizes {
				p := kmsg.NewFetchResponseTopicPartition()
				p.Partition = int32(j)
				p.RecordBatches = bytes.Repeat([]byte{byte(16*i + j)}, size)
				if j == 1 { // the fields of variable size
					p.DivergingEpoch.Epoch = 3
					p.AbortedTransactions = make([]kmsg.FetchResponseTopicPartitionAbortedTransaction, 2)
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			r.Topics = append(r.Topics, topic)
		}
		want := r.AppendTo([]byte("head"))
		buf := []byte("head")
		parts, ok := encodeInParts(&buf, r)
		if !ok || !bytes.Equal(bytes.Join(parts, nil), want) {
			t.Errorf("version %d: the parts differ from kmsg's encoding", version)
		}
		if len(parts) != 7 || len(buf) > 2*minUncopied {
			t.Errorf("version %d: got %d parts and %d copied bytes, want three partitions uncopied", version, len(parts), len(buf))
		}
	}
}

func TestResponseWithAnOverlongStringIsNotEncoded(t *testing.T) {
	name := strings.Repeat("x", math.MaxInt16+1)
	fetched := func(size int) kmsg.Response {
		partitions := []kmsg.FetchResponseTopicPartition{{RecordBatches: make([]byte, size)}}
		return &kmsg.FetchResponse{Version: 12, Topics: []kmsg.FetchResponseTopic{{Topic: name, Partitions: partitions}}}
	}
	for kind, r := range map[string]kmsg.Response{
		"small records": fetched(1),
		"large records": fetched(minUncopied),
		"no fetch":      &kmsg.MetadataResponse{Version: 9, Topics: []kmsg.MetadataResponseTopic{{Topic: &name}}},
	} {
		buf := []byte("head")
		if parts, ok := (&Fetcher{last: new(fetching)}).Encode(&buf, r); ok {
			t.Errorf("%s: got %d parts", kind, len(parts))
		}
	}
}
