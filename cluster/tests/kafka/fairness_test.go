// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

func TestFetchServesThePartitionThatWaitedLongest(t *testing.T) {
	simulate(t, testFetchServesThePartitionThatWaitedLongest)
}

func testFetchServesThePartitionThatWaitedLongest(t *testing.T) {
	const partitions, busy, batches = 16, 4, 24
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", partitions)
	producer := s.dial()
	for i := range int32(busy * batches) {
		r := produceRequest("t", batchOf(noProducer, "a"))
		r.Topics[0].Partitions[0].Partition = i % busy
		expectCode(t, "produce", producer.call(9, r).(*kmsg.ProduceResponse).Topics[0].Partitions[0].ErrorCode, nil)
	}
	type listed = []kmsg.FetchRequestTopicPartition
	// Each function returns the next request's order, given the index of the partition that was served.
	orders := map[string]func(l listed, served int) listed{
		"fixed":    func(l listed, _ int) listed { return l },
		"Java":     func(l listed, served int) listed { return slices.Concat(l[:served], l[served+1:], l[served:served+1]) },
		"franz-go": func(l listed, _ int) listed { return slices.Concat(l[1:], l[:1]) },
	}
	for name, reorder := range orders {
		for _, inSession := range []bool{false, true} {
			c, r := s.dial(), fetchRequest("t", 0, patience)
			if inSession {
				r.SessionEpoch = 0
			}
			l := slices.Repeat(r.Topics[0].Partitions, partitions)
			for i := range l {
				l[i].Partition = int32(i)
				l[i].PartitionMaxBytes = 1
			}
			r.MaxBytes = 1 // a response has one batch
			// The order counts only among partitions whose subscriptions have delivered, so each begins alone.
			for i := range busy {
				alone := fetchRequest("t", 0, patience)
				alone.Topics[0].Partitions[0] = l[i]
				l[i].FetchOffset = 1 + lastOffset(t, c.call(12, alone).(*kmsg.FetchResponse).Topics[0].Partitions[0])
			}
			var served []int32
			for range 5 * busy {
				r.Topics[0].Partitions = l
				out := c.call(12, r).(*kmsg.FetchResponse)
				if inSession {
					r.SessionID = out.SessionID
					r.SessionEpoch++
				}
				for _, p := range out.Topics[0].Partitions {
					if len(p.RecordBatches) == 0 {
						continue
					}
					i := slices.IndexFunc(l, func(asked kmsg.FetchRequestTopicPartition) bool { return asked.Partition == p.Partition })
					l[i].FetchOffset = 1 + lastOffset(t, p)
					l = reorder(l, i)
					served = append(served, p.Partition)
				}
			}
			if !slices.Equal(served, slices.Repeat([]int32{0, 1, 2, 3}, 5)) {
				t.Errorf("order %s, session %v: the fetches served the partitions %v", name, inSession, served)
			}
		}
	}
}

func TestNewGroupWaitsForMembersAsLongAsKafka(t *testing.T) {
	simulate(t, testNewGroupWaitsForMembersAsLongAsKafka)
}

func testNewGroupWaitsForMembersAsLongAsKafka(t *testing.T) {
	g := startNode(t, local.KafkaTLS).group("g")
	g.describe() // starts the coordinator
	began := time.Now()
	g.join("t")
	if waited := time.Since(began); waited < 3*time.Second {
		t.Errorf("the first generation began after %v", waited)
	}
}
