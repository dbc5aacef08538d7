// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"testing"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func TestTransactionsNeedEveryBrokerAndThenKeepEarlierReleasesOut(t *testing.T) {
	runRig(t, false, 3, control.Log{Replicas: 3}, func(r *rig) {
		enable := func() error {
			_, err := r.enableTransactions(r.ctx, caller{node: "b1", incarnation: r.nodes["b1"].incarnation, head: r.store.Head()}, struct{}{})
			return err
		}
		r.startPrefix = control.TransactionsPrefix
		r.must(r.restart("b1"))
		r.must(r.restart("b2"))
		r.refused(enable(), code.Unsupported, "b3")
		if r.snapshot().Transactions {
			r.t.Fatal("brokers are told to use transactions although b3 cannot store them")
		}

		r.must(r.restart("b3"))
		r.must(enable())
		if !r.snapshot().Transactions {
			r.t.Error("brokers are not told to use transactions")
		}
		r.startPrefix = ""
		r.refused(r.restart("b3"), code.PermissionDenied, "upgrade")
	})
}
