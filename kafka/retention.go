// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"time"

	"margay.dev/wire/batch"
)

// retentionMark returns the delay that makes a produced record expire by the topic's retention. Only
// a cache without a delete policy needs one, because its other records without a TTL must stay.
func (t topic) retentionMark() time.Duration {
	if t.KafkaRetention() > 0 && !t.HasDeletePolicy() {
		return batch.DelayKafka
	}
	return 0
}
