// SPDX-License-Identifier: Apache-2.0

package access

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

func (a *app) auditCommand() *cobra.Command {
	list := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List changes and refused requests, oldest first", Args: cobra.NoArgs,
		Example: command.Examples("audit list", "--tenant acme", "--after 120 --output json"),
	}
	scope, after := connect.ScopeFlag(list), list.Flags().Uint64("after", 0, "list only entries with a greater id")
	a.conn.OnCluster(list, func(ctx context.Context, c connect.Call) error {
		return terminal.PrintSequence(a.Terminal, c.Audit(ctx, scope(c), *after), "ID TIME ACTOR ADDRESS ACTION RESOURCE RESULT", func(e control.AuditEntry) []any {
			if e.Repeats > 0 {
				e.Result += fmt.Sprintf(" (%d times)", 1+e.Repeats)
			}
			return []any{e.ID, human.TimeOr(e.Time, ""), e.Actor, e.Address, e.Action, e.Resource, e.Result}
		})
	})
	return command.Parent("audit", "Read the audit log and set its retention", list, a.auditRetentionCommand())
}

func (a *app) auditRetentionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "retention", Short: "Show or change how much of the audit log is kept", Args: cobra.NoArgs, Annotations: command.Writes(),
		Example: command.Examples("audit retention", "", "--max-age 365d --max-entries 100000"),
	}
	var typed control.AuditRetention
	flags := cmd.Flags()
	flags.Var((*command.Duration)(&typed.MaxAge), "max-age", "age at which entries are deleted: at least 1m")
	flags.IntVar(&typed.MaxEntries, "max-entries", 0, "number of changes to keep, and of refusals: 100 to 1000000")
	return a.conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		old, err := c.AuditRetention(ctx)
		r := control.AuditRetention{
			MaxAge:     *cmp.Or(command.Given(flags, "max-age", typed.MaxAge), &old.MaxAge),
			MaxEntries: *cmp.Or(command.Given(flags, "max-entries", typed.MaxEntries), &old.MaxEntries),
		}
		if err == nil && r != old {
			err = c.SetAuditRetention(ctx, r)
		}
		if err != nil {
			return err
		}
		return a.PrintOutcome(r, fmt.Sprintf("%v\t%d", r.MaxAge, r.MaxEntries),
			fmt.Sprintf("the audit log keeps up to %d changes and as many refusals, for %v", r.MaxEntries, r.MaxAge))
	})
}
