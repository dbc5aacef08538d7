// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"path/filepath"

	"margay.dev/controlplane/internal/boltdb"
	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
)

// StoredLogs reads the catalog of a stopped single node from its [Config.Dir], and changes nothing. It sets
// only Cluster, RestoredVersion and Logs. If there is no catalog, the error matches [io/fs.ErrNotExist].
func StoredLogs(dir string) (brokerapi.Snapshot, error) {
	rows, err := boltdb.Rows(filepath.Join(dir, CatalogName))
	if err != nil {
		return brokerapi.Snapshot{}, err
	}
	return store.StoredLogs(rows)
}
