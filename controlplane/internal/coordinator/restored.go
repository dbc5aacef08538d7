// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"strings"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/code"
)

// checkRestored refuses a broker whose directory does not belong to the catalog that
// `margay restore` wrote. Merging its state would undo the restore, and registering a directory
// that the operator forgot to restore would mark its copies as lost.
func (from caller) checkRestored(st *store.State) error {
	if from.head.Version != 0 && from.head.Version < st.Meta.RestoredVersion {
		return code.New(code.PermissionDenied, "the data directory of %s is from before the cluster was restored: "+
			"stop the broker, move the directory away and run `margay restore --name %[1]s`; "+
			"to keep the brokers' data instead, start the control plane on its earlier catalog or an empty one", from.node)
	}
	n, listed := st.Nodes[from.node]
	first := listed && n.Incarnation.StartID == ""
	if first && !strings.HasPrefix(from.incarnation.Disk, st.Meta.RestoredDisks) {
		return code.New(code.PermissionDenied, "the cluster was restored, but not the data directory of "+
			"%s: run `margay restore` with the catalog's backup, --brokers and --replicas", from.node)
	}
	return nil
}
