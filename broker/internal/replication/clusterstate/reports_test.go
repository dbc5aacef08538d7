// SPDX-License-Identifier: Apache-2.0

package clusterstate

import (
	"reflect"
	"testing"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/control"
)

func TestOnlyNewDecisionsAreUrgent(t *testing.T) {
	var reports Reports
	for i, step := range []struct {
		report brokerapi.Heartbeat
		urgent bool
	}{
		{brokerapi.Heartbeat{Degraded: []brokerapi.DegradedShard{{}}}, false},
		{brokerapi.Heartbeat{Progress: []brokerapi.Progress{{}}}, true},
		{brokerapi.Heartbeat{Progress: []brokerapi.Progress{{}}}, false},
		{brokerapi.Heartbeat{Progress: []brokerapi.Progress{{CaughtUp: true}}}, true},
		{brokerapi.Heartbeat{Damaged: []brokerapi.Loss{{Reason: "a"}}}, true},
		{brokerapi.Heartbeat{Damaged: []brokerapi.Loss{{Reason: "b"}}}, false},
		{brokerapi.Heartbeat{}, false},
	} {
		if reports.Set(control.ShardRef{}, &step.report) != step.urgent {
			t.Errorf("step %d: urgent is %t", i, !step.urgent)
		}
		var hb brokerapi.Heartbeat
		reports.AppendTo(&hb)
		if !reflect.DeepEqual(hb, step.report) {
			t.Errorf("step %d: the heartbeat is %+v", i, hb)
		}
	}
}
