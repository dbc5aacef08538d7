// SPDX-License-Identifier: Apache-2.0

package records

import (
	"encoding/json"
	"testing"
	"time"

	"margay.dev/client"
)

// Kafka producers choose their timestamps, and some send microseconds instead of milliseconds.
func TestRecordWithADistantTimestampHasAJSONForm(t *testing.T) {
	for _, millis := range []int64{1_700_000_000_000_000, -1_700_000_000_000_000} {
		if _, err := json.Marshal(ViewRecord(&client.Record{Timestamp: time.UnixMilli(millis)})); err != nil {
			t.Errorf("timestamp %d: %v", millis, err)
		}
	}
}
