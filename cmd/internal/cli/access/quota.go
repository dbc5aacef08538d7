// SPDX-License-Identifier: Apache-2.0

package access

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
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

func (l quotaLimit) text() string {
	switch {
	case *l.value == 0:
		return "unlimited"
	case l.isSize():
		return control.ExactSize(*l.value)
	}
	return human.Figure(l.value)
}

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
		Example: command.Examples("quota set", "acme --bytes-in 10MiB --logs 100", "acme/prod/orders --records-in 5000"),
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
	a.Conn.OnCluster(set, func(ctx context.Context, c connect.Call) error {
		doc, err := c.Quota(ctx, c.Name)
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
		return a.printQuota(c.SetQuota(ctx, c.Name, doc.Version, doc.Quota))
	})
	info := a.Conn.OnCluster(&cobra.Command{
		Use: "info TENANT[/NAMESPACE/LOG]", Short: "Show the quota of a tenant or a log, and how much of it is used", Args: cobra.ExactArgs(1),
		Example: command.Examples("quota info", "acme", "acme/prod/orders --output json"),
	}, a.quotaInfo)
	return command.Parent("quota", "Limit the traffic and size of tenants and logs", set, info)
}

func (a *app) printQuota(doc control.QuotaDocument, err error) error {
	if err != nil {
		return err
	}
	if a.Format() == output.JSON {
		return a.JSON(doc)
	}
	return terminal.PrintItems(a.Terminal, quotaLimits(&doc.Quota), "LIMIT VALUE", func(l quotaLimit) []any {
		if a.Format() == output.Text {
			return []any{l.flag, l.text()}
		}
		return []any{l.flag, *l.value}
	})
}

// quotaView is a quota with its usage, in JSON.
type quotaView struct {
	control.QuotaDocument
	control.Measurement

	Used control.QuotaUsed `json:"used"`
}

// quotaInfo shows the limits even if their usage cannot be measured. Raw output has only the limits.
func (a *app) quotaInfo(ctx context.Context, c connect.Call) error {
	doc, err := c.Quota(ctx, c.Name)
	if err != nil || a.Format() == output.Raw {
		return a.printQuota(doc, err)
	}
	usage, err := c.QuotaUsage(ctx, c.Name)
	if err != nil {
		usage.Measurement = control.Measurement{State: control.UsageUnknown, Reason: command.Message(err)}
	}
	if usage.State != control.UsageCurrent {
		a.Warn("%s", human.Measurement(c.Name, usage.Measurement))
	}
	u := usage.Used
	if a.Format() == output.JSON {
		return a.JSON(quotaView{doc, usage.Measurement, u})
	}
	used := []*int64{u.BytesIn, u.RecordsIn, u.BytesOut, u.RecordsOut, u.StoredBytes, u.Logs, u.Connections}
	var rows [][]string
	for i, l := range quotaLimits(&doc.Quota) {
		text := human.Figure(used[i])
		switch {
		case strings.Contains(c.Name, "/") && (l.flag == "logs" || l.flag == "connections"):
			text = "-"
		case l.isSize():
			text = a.Size(used[i])
		}
		if used[i] != nil && *l.value > 0 {
			text += fmt.Sprintf(" (%.0f%%)", 100*float64(*used[i])/float64(*l.value))
		}
		rows = append(rows, []string{l.flag, l.text(), text})
	}
	return a.Table([]string{"LIMIT", "VALUE", "USED"}, rows)
}
