// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"margay.dev/cluster/local"
	"margay.dev/node"
)

func TestTransactionalIDAndTimeoutLimits(t *testing.T) {
	simulate(t, testTransactionalIDAndTimeoutLimits)
}

func testTransactionalIDAndTimeoutLimits(t *testing.T) {
	s := startNode(t, local.KafkaDev)
	s.createTopic("t", 1)
	longest := strings.Repeat("x", 255)
	p := s.rawProducer(longest)
	for _, c := range []struct {
		id      string
		timeout time.Duration
		want    *kerr.Error
	}{
		{longest + "x", time.Hour, kerr.InvalidRequest},
		{longest, 0, kerr.InvalidTransactionTimeout},
		{longest, time.Millisecond, nil}, // as in Java's Admin.fenceProducers
		{longest, 24*time.Hour + time.Millisecond, kerr.InvalidTransactionTimeout},
		{longest, 24 * time.Hour, nil},
	} {
		p.name, p.timeout = c.id, c.timeout
		expectCode(t, fmt.Sprintf("an id of %d bytes with a timeout of %v", len(c.id), c.timeout), p.init(p.at), c.want)
	}
	p.write("t", "committed")
	p.commit()
	s.expectRecords("t", "committed")
}

func TestSettingCapsTransactionTimeouts(t *testing.T) {
	simulate(t, testSettingCapsTransactionTimeouts)
}

func testSettingCapsTransactionTimeouts(t *testing.T) {
	s := startNode(t, local.KafkaDev, func(c *node.Config) { c.Kafka.MaxTransactionTimeout = time.Hour })
	p := s.rawProducer("id")
	p.timeout += time.Millisecond
	expectCode(t, "InitProducerId", p.init(p.at), kerr.InvalidTransactionTimeout)
}
