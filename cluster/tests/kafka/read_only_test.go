// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"cmp"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

func (s *server) makeReadOnly() {
	_, err := s.control.SetReadOnly(within(s.tb), "b.example")
	must(s.tb, err)
	_, err = s.control.AwaitReadOnly(within(s.tb))
	must(s.tb, err)
}

func expectNewSite(t *testing.T, request string, message *string) {
	t.Helper()
	if text := *cmp.Or(message, new("")); !strings.Contains(text, "b.example") {
		t.Errorf("the refusal of %s does not name the new site: %q", request, text)
	}
}

func TestReadOnlySiteHasKafkaClientsRetryUntilItIsLifted(t *testing.T) {
	simulate(t, testReadOnlySiteHasKafkaClientsRetryUntilItIsLifted)
}

func testReadOnlySiteHasKafkaClientsRetryUntilItIsLifted(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c, g, p := s.dial(), s.group("g"), s.rawProducer("id")
	expectOffset(t, "produce", c.produce("t", batchOf(noProducer, "before")), 0)
	expectCode(t, "commit", g.commit("t", 0, 0), nil)
	p.write("t", "staged")
	s.makeReadOnly()

	refused := c.produce("t", batchOf(noProducer, "refused"))
	expectNewSite(t, "Produce", refused.ErrorMessage)
	for request, code := range map[string]int16{
		"Produce":      refused.ErrorCode,
		"OffsetCommit": c.call(8, g.commitRequest("t", 0, 1)).(*kmsg.OffsetCommitResponse).Topics[0].Partitions[0].ErrorCode,
		"EndTxn":       p.call(3, p.endRequest(true)).(*kmsg.EndTxnResponse).ErrorCode,
	} {
		if err := kerr.ErrorForCode(code); !kerr.IsRetriable(err) {
			t.Errorf("%s: got %v, want a retriable error", request, err)
		}
	}
	expectCode(t, "CreateTopics", c.call(5, createRequest("new", 1)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode, kerr.PolicyViolation)
	s.expectRecords("t", "before")

	// The refused commit has discarded the group's memory.
	if got := stableOffset(t, c, "g", "t"); got != "0" {
		t.Fatalf("OffsetFetch: got %s, want 0", got)
	}
	g.expectOffsets("t/0:0")
	if got := g.describe(); got.State != "Empty" {
		t.Errorf("DescribeGroups: got %+v", got)
	}
	join := &kmsg.ConsumerGroupHeartbeatRequest{
		Group: "g", RebalanceTimeoutMillis: 60_000, SubscribedTopicNames: []string{"t"}, Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{},
	}
	expectNewSite(t, "ConsumerGroupHeartbeat", c.call(0, join).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorMessage)
	_, reset := s.control.ResetKafkaGroup(within(t), "default", "default", "g", control.KafkaReset{To: "latest"})
	for route, err := range map[string]error{
		"reset-kafka-group":       reset,
		"delete-kafka-group":      s.control.DeleteKafkaGroup(within(t), "default", "default", "g"),
		"abort-kafka-transaction": s.control.AbortKafkaTransaction(within(t), "default", "default", "id"),
	} {
		expectNewSite(t, route, new(fmt.Sprint(err)))
	}

	must(t, s.control.LiftReadOnly(within(t)))
	g.expectOffsets("t/0:0")
	p.commit()
	expectCode(t, "commit", g.commit("t", 0, 2), nil)
	s.expectRecords("t", "before", "staged")
}

func TestReadOnlySiteNamesTheNewSiteToKafkaAdmins(t *testing.T) {
	simulate(t, testReadOnlySiteNamesTheNewSiteToKafkaAdmins)
}

func testReadOnlySiteNamesTheNewSiteToKafkaAdmins(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	s.makeReadOnly()
	c := s.dial()
	remove := &kmsg.DeleteTopicsRequest{TopicNames: []string{"t"}, TimeoutMillis: 60_000}
	grow := &kmsg.CreatePartitionsRequest{Topics: []kmsg.CreatePartitionsRequestTopic{{Topic: "t", Count: 2}}, TimeoutMillis: 60_000}
	alter := &kmsg.AlterConfigsRequest{Resources: []kmsg.AlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: "t",
		Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: "retention.ms", Value: new("3600000")}},
	}}}
	find := func(kind int8) *string {
		return c.call(3, &kmsg.FindCoordinatorRequest{CoordinatorKey: "first", CoordinatorType: kind}).(*kmsg.FindCoordinatorResponse).ErrorMessage
	}
	for request, message := range map[string]*string{
		"CreateTopics":          c.call(5, createRequest("new", 1)).(*kmsg.CreateTopicsResponse).Topics[0].ErrorMessage,
		"DeleteTopics":          c.call(5, remove).(*kmsg.DeleteTopicsResponse).Topics[0].ErrorMessage,
		"CreatePartitions":      c.call(2, grow).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorMessage,
		"AlterConfigs":          c.call(1, alter).(*kmsg.AlterConfigsResponse).Resources[0].ErrorMessage,
		"the first group":       find(0),
		"the first transaction": find(1),
	} {
		expectNewSite(t, request, message)
	}
}
