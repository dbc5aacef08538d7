// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/manifest"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

// clusterSize returns the number of brokers that accept new shards, or 0 for a single node. Only
// operators may list brokers, so for others it counts the target's addresses.
func clusterSize(ctx context.Context, c *control.Client, t *command.Target) int {
	nodes, err := c.Nodes(ctx)
	if err != nil && len(t.Addresses) > 1 {
		return len(t.Addresses)
	}
	return len(slices.DeleteFunc(nodes, func(n control.NodeDocument) bool { return n.PeerAddress == "" || n.Draining }))
}

// warnOfSingleCopy warns that logs in a cluster got one replica by default.
func (a *app) warnOfSingleCopy(subject string, brokers int) {
	a.Warn("warning: %s has 1 replica, so losing its broker's disk loses its records. The default of %d needs as many brokers, "+
		"and the cluster has %d. Add brokers and raise `replicas`, or ask for 1 replica to silence this.", subject, control.DefaultReplicas, brokers)
}

// replicaNote returns the words that report a new log's replicas, which are empty on a single node.
// It warns if the log has one replica, unless the caller chose that.
func (a *app) replicaNote(ctx context.Context, c *control.Client, d *control.LogDocument, chosen bool) string {
	if d.Replicas == 1 {
		t, err := a.Target()
		if err != nil {
			return ""
		}
		brokers := clusterSize(ctx, c, t)
		if brokers == 0 {
			return ""
		}
		if !chosen && brokers < control.DefaultReplicas {
			a.warnOfSingleCopy(control.FullName(d.Tenant, d.Namespace, d.Name), brokers)
		}
	}
	return ", " + command.Count(d.Replicas, "replica")
}

// warnOfNewSingleCopies warns if a manifest creates logs that get one replica by default.
func (a *app) warnOfNewSingleCopies(ctx context.Context, c tenantCall, f manifest.File, diff control.Diff) {
	created := map[string]bool{}
	for _, change := range diff.Changes {
		created[change.Name] = created[change.Name] || change.Action == "create"
	}
	for l := range f.Logs() {
		if l.Replicas != nil || !created[l.FullName()] {
			continue
		}
		if brokers := clusterSize(ctx, c.client, c.target); brokers > 0 && brokers < control.DefaultReplicas {
			a.warnOfSingleCopy(fmt.Sprintf("each new log without `replicas`, such as %s,", l.FullName()), brokers)
		}
		return
	}
}

// missingScope reports whether a namespace, and also its tenant, is known not to exist. Only a
// tenant's administrators may ask.
func missingScope(ctx context.Context, c *control.Client, tenant, namespace string) (noTenant, noNamespace bool) {
	if tenant == control.DefaultTenant && namespace == control.DefaultNamespace {
		return false, false
	}
	if _, err := c.Tenancy().Namespaces(tenant).Get(ctx, namespace); !errors.Is(err, code.NotFound) {
		return false, false
	}
	_, err := c.Tenancy().Tenants().Get(ctx, tenant)
	return errors.Is(err, code.NotFound), true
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

// warnOfMissingScope explains an empty listing if its namespace does not exist, and reports whether
// it did.
func (a *app) warnOfMissingScope(ctx context.Context, c *control.Client, tenant, namespace string) bool {
	noTenant, noNamespace := missingScope(ctx, c, tenant, namespace)
	switch {
	case noTenant:
		a.Warn("warning: tenant %s does not exist; see `margay tenant list`", tenant)
	case noNamespace:
		a.Warn("warning: namespace %s/%s does not exist; see `margay namespace list --tenant %[1]s`", tenant, namespace)
	}
	return noNamespace
}
