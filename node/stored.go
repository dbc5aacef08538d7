// SPDX-License-Identifier: Apache-2.0

package node

import (
	"errors"
	"io/fs"

	"margay.dev/controlplane"
	"margay.dev/internal/brokerapi"
	"margay.dev/node/internal/agent"
	"margay.dev/node/internal/datadir"
)

// StoredLogs reads the catalog in the data directory of a stopped node or broker, and changes nothing. Only
// Cluster, RestoredVersion and Logs are certain to be set. A broker's copy may lack the latest changes. If
// there is no catalog, the error matches [fs.ErrNotExist].
func StoredLogs(dataDir string) (brokerapi.Snapshot, error) {
	saved, err := agent.Saved(dataDir) // first, because a joined node may once have been single
	if errors.Is(err, fs.ErrNotExist) {
		return controlplane.StoredLogs(datadir.Control(dataDir))
	}
	return saved, err
}
