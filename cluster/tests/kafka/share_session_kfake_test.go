// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"net"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/client"
)

// kfake is franz-go's model of a Kafka broker. The script avoids the differences that the guide lists.
func TestShareSessionRespondsLikeKfake(t *testing.T) {
	simulateSession(t, client.GroupConfig{MaxAttempts: 5}, func(t *testing.T, s sessionSite) {
		model, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.SeedTopics(1, "q"), kfake.ListenFn(func(network, _ string) (net.Listener, error) {
			return s.node.Network().Listen(t.Context(), network, "127.0.0.1:19092")
		}))
		must(t, err)
		t.Cleanup(model.Close)
		ours := runSessionScript(s.server)
		theirs := runSessionScript(&server{tb: t, seeds: model.ListenAddrs(), node: s.node})
		for i := range ours {
			if ours[i] != theirs[i] {
				t.Errorf("Margay: %s\n kfake: %s", ours[i], theirs[i])
			}
		}
	})
}

// runSessionScript returns the result of each step.
func runSessionScript(s *server) (results []string) {
	m, other := s.dial().rawShare("m", "q"), s.dial().rawShare("other", "q")
	step := func(what string, by *rawShare, r *kmsg.ShareFetchRequest) {
		results = append(results, fmt.Sprintf("%s: %q", what, by.exchange(r)))
	}
	at := func(epoch int32, r *kmsg.ShareFetchRequest) *kmsg.ShareFetchRequest {
		r.ShareSessionEpoch = epoch
		return r
	}
	acknowledge := func(what string, epoch int32, renews bool, b rawShareAck) {
		r := &kmsg.ShareAcknowledgeRequest{
			GroupID: new("g"), MemberID: &m.member, ShareSessionEpoch: epoch, IsRenewAck: renews,
			Topics: []kmsg.ShareAcknowledgeRequestTopic{{TopicID: m.topics[0], Partitions: []kmsg.ShareAcknowledgeRequestTopicPartition{{
				AcknowledgementBatches: []kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch{
					kmsg.ShareAcknowledgeRequestTopicPartitionAcknowledgementBatch(b),
				},
			}}}},
		}
		response := m.call(2, r).(*kmsg.ShareAcknowledgeResponse)
		result := fmt.Sprint(what, ": ", kerr.ErrorForCode(response.ErrorCode))
		if response.ErrorCode == 0 {
			m.epoch = epoch + 1
			result += fmt.Sprint(", partition: ", kerr.ErrorForCode(response.Topics[0].Partitions[0].ErrorCode))
		}
		results = append(results, result)
	}
	accept := rawAck(0, 0, kgo.AckAccept)

	step("no session", m, at(1, m.request(3)))
	step("close without a session", m, at(-1, m.request(3)))
	step("open with an acknowledgement", m, m.request(3, accept))
	step("open", m, m.request(3)) // kfake starts at the latest offset
	producer := s.franz(kgo.DefaultProduceTopic("q"))
	for _, value := range []string{"a", "b", "c", "d", "e", "f"} {
		must(s.tb, producer.ProduceSync(within(s.tb), kgo.StringRecord(value)).FirstErr())
	}
	step("fetch", m, m.request(3))
	step("the other member's fetch", other, other.request(2))
	step("a later epoch", m, at(m.epoch+1, m.request(1, accept)))
	step("an earlier epoch", m, at(m.epoch-1, m.request(1, accept)))
	acknowledge("epoch 0", 0, false, accept)
	acknowledge("a wrong epoch", m.epoch+1, false, accept)
	acknowledge("the other member's record", m.epoch, false, rawAck(3, 3, kgo.AckAccept))
	acknowledge("offsets backwards", m.epoch, false, rawAck(2, 1, kgo.AckAccept))
	acknowledge("too few types", m.epoch, false, rawAck(0, 2, kgo.AckAccept, kgo.AckAccept))
	acknowledge("an unknown type", m.epoch, false, rawAck(0, 0, 9))
	acknowledge("a renewal without its flag", m.epoch, false, rawAck(0, 0, kgo.AckRenew))
	acknowledge("a renewal", m.epoch, true, rawAck(0, 2, kgo.AckRenew))
	renewing := m.request(1, rawAck(0, 0, kgo.AckRenew))
	renewing.IsRenewAck = true
	step("a renewal that fetches", m, renewing)
	step("release, accept and reject", m, m.request(5, rawAck(0, 2, kgo.AckRelease, kgo.AckAccept, kgo.AckReject)))
	acknowledge("a second accept", m.epoch, false, rawAck(1, 1, kgo.AckAccept))
	for range 4 {
		step("release up to the limit", m, m.request(5, rawAck(0, 0, kgo.AckRelease)))
	}
	acknowledge("close", -1, false, rawAck(5, 5, kgo.AckAccept))
	step("after the close", m, at(1, m.request(5)))
	step("what is left", other, other.request(5, rawAck(3, 4, kgo.AckAccept, kgo.AckRelease)))
	return results
}
