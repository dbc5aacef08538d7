// SPDX-License-Identifier: Apache-2.0

package heartbeat

import (
	"reflect"
	"testing"

	"margay.dev/wire/control"
)

func TestOnlyNewDecisionsAreUrgent(t *testing.T) {
	var reports Reports
	for i, step := range []struct {
		report control.Heartbeat
		urgent bool
	}{
		{control.Heartbeat{Degraded: []control.DegradedShard{{}}}, false},
		{control.Heartbeat{Progress: []control.Progress{{}}}, true},
		{control.Heartbeat{Progress: []control.Progress{{}}}, false},
		{control.Heartbeat{Progress: []control.Progress{{CaughtUp: true}}}, true},
		{control.Heartbeat{Damaged: []control.Loss{{Reason: "a"}}}, true},
		{control.Heartbeat{Damaged: []control.Loss{{Reason: "b"}}}, false},
		{control.Heartbeat{}, false},
	} {
		if reports.Set(control.ShardRef{}, &step.report) != step.urgent {
			t.Errorf("step %d: urgent is %t", i, !step.urgent)
		}
		var hb control.Heartbeat
		reports.AppendTo(&hb)
		if !reflect.DeepEqual(hb, step.report) {
			t.Errorf("step %d: the heartbeat is %+v", i, hb)
		}
	}
}
