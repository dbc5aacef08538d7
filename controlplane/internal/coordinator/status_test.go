// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"testing"

	"margay.dev/wire/control"
)

func TestTransactionThatHoldsRetentionLeavesTheClusterHealthy(t *testing.T) {
	withRig(t, 3, control.Log{Replicas: 3}, func(r *rig) {
		r.nodes["b1"].warnings = []control.StatusWarning{{Name: control.WarningKafkaTransactions, Log: "a/b/c", Reason: "is open"}}
		r.beat()
		s := r.Status(r.ctx)
		if s.Verdict != control.Healthy || !slices.Equal(s.Warnings, r.nodes["b1"].warnings) {
			r.t.Errorf("the cluster is %s, with the warnings %+v and the checks %+v", s.Verdict, s.Warnings, s.Checks)
		}
	})
}
