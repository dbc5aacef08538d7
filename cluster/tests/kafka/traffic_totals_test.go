// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"testing"

	"margay.dev/cluster/local"
)

func TestStatusCountsNoOffsetCommitAsARecord(t *testing.T) {
	t.Parallel()
	s := startNode(t, local.KafkaDev)
	s.createTopic("orders", partitions)
	s.fill("orders", 0, 30)
	expectValues(t, readAsFranzGroup(t, s, "orders", 30), 0, 30)
	status, err := s.control.Status(within(t))
	must(t, err)
	if got := status.Totals; got.RecordsIn != 30 || got.BytesIn == 0 {
		t.Errorf("the status counts %v records and %v bytes, want 30 records", got.RecordsIn, got.BytesIn)
	}
}
