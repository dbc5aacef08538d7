// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"context"

	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/wire/control"
)

// replicaNote returns the words that report a new log's replicas, which are empty on a single node.
// It warns if the log has one replica, unless the caller chose that.
func (a *app) replicaNote(ctx context.Context, c *control.Client, d *control.LogDocument, chosen bool) string {
	if d.Replicas == 1 {
		t, err := a.Conn.Target()
		if err != nil {
			return ""
		}
		brokers := warn.ClusterSize(ctx, c, t)
		if brokers == 0 {
			return ""
		}
		if !chosen && brokers < control.DefaultReplicas {
			warn.OfSingleCopy(a.Terminal, control.FullName(d.Tenant, d.Namespace, d.Name), brokers)
		}
	}
	return ", " + human.Count(d.Replicas, "replica")
}

// warnOfCreatedScope reports the tenant or namespace that creating a log has also created.
func (a *app) warnOfCreatedScope(tenant, namespace string, noTenant, noNamespace bool) {
	const undo = "If that is a typo, delete the log and run `margay namespace delete %[1]s/%[2]s`"
	switch {
	case noTenant:
		a.Warn("warning: tenant %[1]s did not exist and was created, with namespace %[2]s. "+undo+" and `margay tenant delete %[1]s`.", tenant, namespace)
	case noNamespace:
		a.Warn("warning: namespace %[1]s/%[2]s did not exist and was created. "+undo+".", tenant, namespace)
	}
}
