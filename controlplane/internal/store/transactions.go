// SPDX-License-Identifier: Apache-2.0

package store

import (
	"maps"
	"slices"

	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// featureTransactions is the key of the row that allows Kafka transactions. Earlier releases refuse a
// catalog that has it. Backups keep it, because their logs hold the transactions' entries.
const featureTransactions = "transactions"

// EnableTransactions sets [State.Transactions], unless a broker is of an earlier release. Its followers
// could not read the entries that their leaders send.
func (tx *Tx) EnableTransactions() error {
	if tx.Transactions {
		return nil
	}
	for _, id := range slices.Sorted(maps.Keys(tx.Nodes)) {
		// A single node has no start id. A restored broker gets one when it registers, which checks it.
		if run := tx.Nodes[id].Incarnation; run.StartID != "" && !run.KnowsTransactions() {
			return code.New(code.Unsupported, "enable Kafka transactions: broker %s has not started with a release that "+
				"supports them: upgrade or remove it", id)
		}
	}
	tx.writes[rowID{kindFeature, featureTransactions}] = featureRow{Since: tx.now}
	return nil
}

// HasTransactions reports whether an export is of a cluster that has used Kafka transactions.
func HasTransactions(e *control.CatalogExport) bool {
	return slices.ContainsFunc(e.Rows, func(r control.CatalogRow) bool { return r.Kind == kindFeature && r.Key == featureTransactions })
}
