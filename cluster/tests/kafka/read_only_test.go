// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/cluster/local"
)

func TestReadOnlySiteHasKafkaClientsRetryUntilItIsLifted(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	c, g, p := s.dial(), s.group("g"), s.rawProducer("id")
	expectOffset(t, "produce", c.produce("t", batchOf(noProducer, "before")), 0)
	expectCode(t, "commit", g.commit("t", 0, 0), nil)
	p.write("t", "staged")
	_, err := s.control.SetReadOnly(within(t), "b.example")
	must(t, err)
	_, err = s.control.AwaitReadOnly(within(t))
	must(t, err)

	refused := c.produce("t", batchOf(noProducer, "refused"))
	if refused.ErrorMessage == nil || !strings.Contains(*refused.ErrorMessage, "b.example") {
		t.Errorf("the refusal does not name the new site: %+v", refused)
	}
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

	must(t, s.control.LiftReadOnly(within(t)))
	g.expectOffsets("t/0:0")
	p.commit()
	expectCode(t, "commit", g.commit("t", 0, 2), nil)
	s.expectRecords("t", "before", "staged")
}
