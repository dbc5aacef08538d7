// SPDX-License-Identifier: Apache-2.0

package brokerapi

import (
	"fmt"
	"testing"

	"margay.dev/wire/control"
)

func TestConditionsDisplaceNoOtherWarning(t *testing.T) {
	var all []control.StatusWarning
	for i := range 4 * maxWarnings {
		all = append(all, control.StatusWarning{Name: control.ConditionQueueFull, Log: fmt.Sprint("t/n/q", i/2), Reason: fmt.Sprint("shard ", i%2)})
	}
	open := control.StatusWarning{Name: control.WarningKafkaTransactions, Log: "t/n/z"}
	got := LimitWarnings(append(all, open))
	if len(got) != maxWarnings || got[0] != open || got[1] != all[0] || got[2] != all[2] {
		t.Errorf("the %d warnings begin with %+v", len(got), got[:3])
	}
}
