// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"context"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// quotaLimit is one field of a quota.
type quotaLimit struct {
	flag, usage string
	value       *int64
}

func (l quotaLimit) isSize() bool { return strings.Contains(l.flag, "bytes") }

func quotaLimits(q *control.Quota) []quotaLimit {
	return []quotaLimit{
		{"bytes-in", "bytes written per second", &q.BytesIn},
		{"records-in", "records written per second", &q.RecordsIn},
		{"bytes-out", "bytes read per second", &q.BytesOut},
		{"records-out", "records read per second", &q.RecordsOut},
		{"stored-bytes", "bytes stored", &q.StoredBytes},
		{"logs", "streams, caches and queues of a tenant", &q.Logs},
		{"connections", "client connections of a tenant", &q.Connections},
	}
}

func (a *app) quotaCommand() *cobra.Command {
	set := &cobra.Command{
		Use: "set TENANT[/NAMESPACE/LOG]", Short: "Change the given limits of a tenant or a log; 0 removes a limit",
		Example: exampleLines("quota set", "acme --bytes-in 10MiB --logs 100", "acme/prod/orders --records-in 5000"),
		Args:    cobra.ExactArgs(1), Annotations: command.Writes(),
	}
	typed := quotaLimits(&control.Quota{})
	for _, l := range typed {
		if l.isSize() {
			set.Flags().Var((*command.ByteSize)(l.value), l.flag, l.usage)
		} else {
			set.Flags().Int64Var(l.value, l.flag, 0, l.usage)
		}
	}
	a.onCluster(set, func(ctx context.Context, c tenantCall) error {
		doc, err := c.Quota(ctx, c.name)
		if err != nil {
			return err
		}
		changed := false
		for i, l := range quotaLimits(&doc.Quota) {
			if set.Flags().Changed(l.flag) {
				*l.value, changed = *typed[i].value, true
			}
		}
		if !changed {
			return exit.Misuse("give at least one limit, such as --bytes-in 10MiB")
		}
		return a.printQuota(c.SetQuota(ctx, c.name, doc.Version, doc.Quota))
	})
	info := a.onCluster(&cobra.Command{
		Use: "info TENANT[/NAMESPACE/LOG]", Short: "Show the quota of a tenant or a log", Args: cobra.ExactArgs(1),
		Example: exampleLines("quota info", "acme", "acme/prod/orders --output json"),
	}, func(ctx context.Context, c tenantCall) error { return a.printQuota(c.Quota(ctx, c.name)) })
	return parentCommand("quota", "Limit the traffic and size of tenants and logs", set, info)
}

func (a *app) printQuota(doc control.QuotaDocument, err error) error {
	if err != nil {
		return err
	}
	if a.Format() == output.JSON {
		return a.JSON(doc)
	}
	return printItems(a, quotaLimits(&doc.Quota), "LIMIT VALUE", func(l quotaLimit) []any {
		switch text := a.Format() == output.Text; {
		case text && *l.value == 0:
			return []any{l.flag, "unlimited"}
		case text && l.isSize():
			return []any{l.flag, command.FormatSize(*l.value)}
		}
		return []any{l.flag, *l.value}
	})
}
