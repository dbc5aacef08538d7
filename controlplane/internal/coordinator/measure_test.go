// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"testing"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func TestOrderHasTheLogsOfEveryPendingRequest(t *testing.T) {
	withRig(t, 1, control.Log{Replicas: 1}, func(r *rig) {
		var logs []brokerapi.OrderedLog
		for _, name := range []string{"a", "b"} {
			l := control.Log{ID: batch.NewLogID(), Name: name}
			l.SetDefaults()
			r.must(r.store.Transact(r.ctx, func(tx *store.Tx) error {
				tx.PutLog(store.Log{Log: l})
				return nil
			}))
			logs = append(logs, brokerapi.OrderedLog{ID: l.ID, Name: name, Shards: 1})
		}
		expect := func(poll brokerapi.MeasurePoll, want ...string) {
			t.Helper()
			order, err := r.measurePoll(r.ctx, caller{node: "b1", incarnation: r.nodes["b1"].incarnation}, poll)
			r.must(err)
			var got []string
			for _, l := range order.Logs {
				got = append(got, l.Name)
			}
			slices.Sort(got)
			if round, _ := r.measurements.currentRound(); order.Round != round || order.All != (want == nil) || !slices.Equal(got, want) {
				t.Errorf("got the order %+v, want the logs %v", order, want)
			}
		}
		r.measurements = newMeasurements()
		first, endFirst := r.measurements.startRound(logs[:1])
		expect(brokerapi.MeasurePoll{}) // the instance knows nothing of the broker
		r.measurements.startRound(logs[1:])
		expect(brokerapi.MeasurePoll{Round: first, Report: &brokerapi.Measurements{}}, "a", "b")
		endFirst()
		expect(brokerapi.MeasurePoll{}, "b")
	})
}
