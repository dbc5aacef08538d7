// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"context"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// enableTransactions serves a broker whose Kafka listener has been asked for the cluster's first transaction.
func (c *Coordinator) enableTransactions(ctx context.Context, from caller, _ struct{}) (struct{}, error) {
	err := c.admit(ctx, from, func(*store.State) {})
	if err == nil {
		err = c.store.Transact(ctx, (*store.Tx).EnableTransactions)
	}
	return struct{}{}, err
}

// checkTransactions refuses a broker of an earlier release once the cluster uses Kafka transactions.
func checkTransactions(st *store.State, node string, run control.Incarnation) error {
	if st.Transactions && !run.KnowsTransactions() {
		return code.New(code.PermissionDenied, "this cluster uses Kafka transactions, and the release of %s cannot store them: upgrade it", node)
	}
	return nil
}
