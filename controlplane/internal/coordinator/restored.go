// SPDX-License-Identifier: Apache-2.0

package coordinator

import (
	"slices"
	"strings"

	"margay.dev/controlplane/internal/store"
	"margay.dev/internal/brokerapi"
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

// nameRestoredDisk ties the copies that `margay restore` assigned to a broker to the directory with
// which it first registers. That happens in the commit of the registration, so the broker never sees
// them without a disk. If its directory is restored again, it has another disk and loses them.
func nameRestoredDisk(tx *store.Tx, from caller) {
	unnamed := func(c brokerapi.Copy) bool { return c.Node == from.node && c.Disk == "" }
	for _, shard := range tx.Shards {
		a := shard.Assignment
		switch {
		case unnamed(a.Single.Copy):
			a.Single.Copy.Disk = from.incarnation.Disk
		case a.Replication != nil && slices.ContainsFunc(a.Replication.Copies, unnamed):
			r := *a.Replication
			r.Copies = slices.Clone(r.Copies)
			r.Copies[slices.IndexFunc(r.Copies, unnamed)].Disk = from.incarnation.Disk
			a.Replication = &r
		default:
			continue
		}
		tx.Assign(a)
	}
}
