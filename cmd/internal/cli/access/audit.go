// SPDX-License-Identifier: Apache-2.0

package access

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func (a *app) auditCommand() *cobra.Command {
	return command.Parent("audit", "Read the audit log and set its retention", a.auditListCommand(), a.auditRetentionCommand())
}

func (a *app) auditListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Aliases: []string{"ls"}, Short: "List changes, destructive commands and refused requests, oldest first", Args: cobra.NoArgs,
		Example: command.Examples("audit list", "--tenant acme", "--log orders --since 2h", "--action purge-messages", "--after 120 --output json"),
	}
	var filter control.AuditFilter
	flags := cmd.Flags()
	scope := connect.ScopeFlag(cmd)
	flags.Uint64Var(&filter.After, "after", 0, "list only entries with a greater id")
	flags.StringVar(&filter.Actor, "actor", "", "list only the entries of this caller: NAME or TENANT/NAME")
	flags.StringVar(&filter.Action, "action", "", "list only entries with this action, such as trim-records")
	flags.StringVar(&filter.Log, "log", "", "list only entries about this log: NAME, NAMESPACE/NAME or TENANT/NAMESPACE/NAME")
	flags.Var(sinceFlag{&filter.Since}, "since", "list only entries from this time on: a duration before now, such as 2h, or a time")
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		header := "ID TIME ACTOR ADDRESS ACTION RESOURCE RESULT"
		forPeople := a.Format() == output.Text // scripts rely on the raw columns
		if forPeople {
			header += " NODE DETAIL"
		}
		return terminal.PrintSequence(a.Terminal, c.FindAudit(ctx, scope(c), filter), header, func(e control.AuditEntry) []any {
			if e.Repeats > 0 {
				e.Result += fmt.Sprintf(" (%d times)", 1+e.Repeats)
			}
			row := []any{e.ID, human.TimeOr(e.Time, ""), e.Actor, e.Address, e.Action, e.Resource, e.Result}
			if forPeople {
				row = append(row, e.Node, e.Detail)
			}
			return row
		})
	})
}

// sinceFlag is a time, which may be given as a duration before now.
type sinceFlag struct{ at *time.Time }

func (sinceFlag) Type() string { return "time" }

func (f sinceFlag) String() string { return human.TimeOr(*f.at, "") }

func (f sinceFlag) Set(text string) (err error) {
	var ago command.Duration
	if ago.Set(strings.TrimPrefix(text, "-")) == nil {
		*f.at = time.Now().Add(-time.Duration(ago))
		return nil
	}
	if *f.at, _, err = control.ParseTime(text, time.Local); err != nil {
		return errors.New("want a duration such as 2h, or a time such as 2026-01-31T12:00:00Z")
	}
	return nil
}

func (a *app) auditRetentionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "retention", Short: "Show or change how much of the audit log is kept", Args: cobra.NoArgs, Annotations: command.Writes(),
		Example: command.Examples("audit retention", "", "--max-age 365d --max-entries 100000"),
	}
	var typed control.AuditRetention
	flags := cmd.Flags()
	flags.Var((*command.Duration)(&typed.MaxAge), "max-age", "age at which entries are deleted: at least 1m")
	flags.IntVar(&typed.MaxEntries, "max-entries", 0, "number of changes to keep, of refusals, and of brokers' entries: 100 to 1000000")
	terminal.AddYesFlag(cmd)
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		old, err := c.AuditRetention(ctx)
		r := control.AuditRetention{
			MaxAge:     *cmp.Or(command.Given(flags, "max-age", typed.MaxAge), &old.MaxAge),
			MaxEntries: *cmp.Or(command.Given(flags, "max-entries", typed.MaxEntries), &old.MaxEntries),
		}
		if err == nil && r != old {
			lost := ""
			if lowers(old.MaxAge, r.MaxAge) || lowers(old.MaxEntries, r.MaxEntries) {
				lost = "deletes the audit entries beyond the new limits"
			}
			err = a.WithConsent(cmd, lost, func() error { return c.SetAuditRetention(ctx, r) })
		}
		if err != nil {
			return err
		}
		return a.PrintOutcome(r, fmt.Sprintf("%v\t%d", r.MaxAge, r.MaxEntries),
			fmt.Sprintf("the audit log keeps up to %d changes, and as many refusals and entries of brokers, for %v", r.MaxEntries, r.MaxAge))
	})
}

// lowers reports whether a limit becomes stricter. Zero or less is no limit.
func lowers[T ~int | ~int64](from, to T) bool {
	return to > 0 && (from <= 0 || to < from)
}
