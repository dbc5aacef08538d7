// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"testing"

	"margay.dev/wire/control"
)

func TestTransactionThatHoldsRetentionLeavesTheClusterHealthy(t *testing.T) {
	withReleasedCluster(t, func(r *rig) {
		current := control.StatusWarning{Name: control.WarningKafkaTransactions, Log: "a/b/c", Reason: "of this release"}
		released := control.StatusWarning{Name: "kafka_transactions", Reason: "of 6567854b"}
		r.nodes["b1"].warnings = []control.StatusWarning{current}
		r.nodes["b2"].checks = []control.StatusCheck{{Name: released.Name, Advisory: true, Reason: released.Reason}}
		r.beat()
		s := r.Status(r.ctx)
		if s.Verdict != control.Healthy || !slices.Equal(s.Warnings, []control.StatusWarning{released, current}) {
			r.t.Errorf("the cluster is %s, with the warnings %+v and the checks %+v", s.Verdict, s.Warnings, s.Checks)
		}
	})
}
