// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

func TestProducersFollowTheRuleForUnmatchedMessages(t *testing.T) {
	simulate(t, testProducersFollowTheRuleForUnmatchedMessages)
}

func testProducersFollowTheRuleForUnmatchedMessages(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	for _, rule := range []string{control.UnmatchedRefuse, control.UnmatchedDrop} {
		_, err := s.control.CreateQueue(within(t), s.context.Tenant, s.context.Namespace, control.QueueSpec{Name: rule, Unmatched: &rule})
		must(t, err)
	}
	c, p := s.dial(), s.rawProducer("p")
	expectCode(t, "a plain batch", c.produce("refuse", batchOf(noProducer, "a", "b")).ErrorCode, kerr.PolicyViolation)
	expectCode(t, "AddPartitionsToTxn", p.add("refuse"), nil)
	expectCode(t, "a transaction's batch", p.produce("refuse", p.batch("a")).ErrorCode, kerr.PolicyViolation)

	expectOffset(t, "a plain batch", c.produce("drop", batchOf(noProducer, "a", "b")), 0)
	p.write("drop", "c")
	p.commit()
	await.True(t, "all three records to be dropped", func() bool {
		n, err := s.connect().Queue("drop").Dropped(within(t))
		return err == nil && n == 3
	})
}
