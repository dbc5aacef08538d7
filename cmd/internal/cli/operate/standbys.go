// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

func (a *app) standbyListCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the standbys that have reported to the primary",
		Long:    "A standby is following, copying, stopped, or silent for a minute. JSON output names the stopped shards.",
		Example: "  margay standby list\n  margay standby list --output json",
		Args:    cobra.NoArgs,
	}
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		standbys, err := c.Client.Standbys(ctx)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, standbys, "NAME STATE LAG SHARDS COPYING STOPPED REPORTED", func(s control.Standby) []any {
			return []any{s.Name, s.State, fmt.Sprintf("%.1fs", s.LagSeconds), s.Shards, s.Copying, s.Stopped, human.TimeOr(s.ReportedAt, "never")}
		})
	})
}

func (a *app) standbyForgetCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:         "forget NAME",
		Short:       "End the primary's warning of a standby that no longer runs",
		Long:        "The standby's copy and its key are not affected. If it still runs, it returns with its next report.",
		Example:     command.Examples("standby forget", "site-b", "site-b --context primary.yaml"),
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
	}
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		if err := c.Client.ForgetStandby(ctx, c.Name); err != nil {
			return err
		}
		return a.PrintOutcome(map[string]string{"forgotten": c.Name}, c.Name, "forgot standby "+c.Name)
	})
}

// standbyRows returns the rows of `margay status` for the standbys.
func standbyRows(standbys []control.Standby) (rows [][]string) {
	for i, s := range standbys {
		text := fmt.Sprintf("%s %s, %.1fs behind", s.Name, s.State, s.LagSeconds)
		if s.Copying > 0 {
			text += fmt.Sprintf(", %d of %d shards incomplete", s.Copying, s.Shards)
		}
		rows = append(rows, []string{label(i, "standbys"), text})
	}
	return rows
}
