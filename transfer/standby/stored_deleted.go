// SPDX-License-Identifier: Apache-2.0

package standby

import (
	"margay.dev/controlplane"
	"margay.dev/wire/control"
)

// Settings returns the log as it was before its deletion. It returns nil if release 0.10 has recorded the
// deletion, because that kept no row.
func (d *DeletedLog) Settings() (*control.Log, error) {
	if d.Row == nil {
		return nil, nil
	}
	logs, err := controlplane.ExportedLogs(&control.CatalogExport{Rows: []control.CatalogRow{{Kind: logKind, Key: d.ID.String(), Value: d.Row}}})
	if err != nil || len(logs) == 0 {
		return nil, err
	}
	return &logs[0], nil
}
