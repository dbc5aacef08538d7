// SPDX-License-Identifier: Apache-2.0

package store

import (
	"slices"

	"margay.dev/internal/brokerapi"
)

// StoredLogs returns the cluster, the restored version and the logs of a catalog's rows.
func StoredLogs(rows []Row) (brokerapi.Snapshot, error) {
	st := newState(nil)
	apply, err := st.decode(slices.DeleteFunc(rows, func(r Row) bool { return r.Kind != KindMeta && r.Kind != KindLog }))
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	apply()
	return brokerapi.Snapshot{Cluster: st.Meta.Cluster, RestoredVersion: st.Meta.RestoredVersion, Logs: st.Since(0).Logs}, nil
}
