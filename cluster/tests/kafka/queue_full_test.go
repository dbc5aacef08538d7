// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// Q7
func TestFullQueueRefusesKafkaProducers(t *testing.T) {
	simulate(t, testFullQueueRefusesKafkaProducers)
}

func testFullQueueRefusesKafkaProducers(t *testing.T) {
	const limit = 16 << 10
	s := startNode(t, local.KafkaDev)
	spec := control.QueueSpec{Name: "jobs", MaxBytes: new(int64(limit)), SegmentBytes: new(int64(limit))}
	_, err := s.control.CreateQueue(within(t), s.context.Tenant, s.context.Namespace, spec)
	must(t, err)
	c, p := s.dial(), s.rawProducer("p")
	expectOffset(t, "the batch that fills the queue", c.produce("jobs", batchOf(noProducer, strings.Repeat("x", limit))), 0)
	refused := c.produce("jobs", batchOf(noProducer, "a"))
	expectCode(t, "a plain batch", refused.ErrorCode, kerr.KafkaStorageError)
	if refused.ErrorMessage == nil || !strings.Contains(*refused.ErrorMessage, "it has no group") {
		t.Errorf("the refusal %+v names no cause", refused)
	}
	expectCode(t, "AddPartitionsToTxn", p.add("jobs"), nil)
	expectCode(t, "a transaction's batch", p.produce("jobs", p.batch("a")).ErrorCode, kerr.KafkaStorageError)

	_, err = s.connect().Queue("jobs").Purge(within(t))
	must(t, err)
	await.True(t, "a batch to be stored", func() bool { return c.produce("jobs", batchOf(noProducer, "a")).ErrorCode == 0 })
}
