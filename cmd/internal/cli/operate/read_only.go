// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/transfer/promote"
	"margay.dev/wire/control"
)

func (a *app) readOnlyCommand() *cobra.Command {
	return command.Parent("read-only", "Stop or resume all writes, to switch to another site",
		a.readOnlyOnCommand(), a.readOnlyOffCommand(), a.readOnlyStatusCommand())
}

func (a *app) readOnlyOnCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "on",
		Short: "Refuse all writes, and wait until no broker can acknowledge one",
		Long: `Refuse records, acks, cursors and changes of the catalog, in every protocol. Jobs, schedules and last
wills wait. The mode outlasts restarts.

The command succeeds once every broker has stored the mode and committed its last writes. Otherwise
it names the brokers that have not, and the mode stays on. It can be repeated. In a terminal, it asks
first if a broker is down.`,
		Example:     command.Examples("read-only on", "--new-site b.example.com:7420", "--wait 5m"),
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
	}
	wait := 30 * time.Second
	newSite := cmd.Flags().String("new-site", "", "where clients should write instead; refusals include this text")
	cmd.Flags().Var((*command.Duration)(&wait), "wait", "time allowed for all brokers to confirm")
	cmd.Flags().BoolP("yes", "y", false, "do not ask if a broker is down")
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		if wait <= 0 {
			return exit.Misuse("--wait %v: must be above zero", wait)
		}
		if err := a.askIfBrokersAreDown(ctx, cmd, c.Client); err != nil {
			return err
		}
		if _, err := c.Client.SetReadOnly(ctx, *newSite); err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		status, err := c.Client.AwaitReadOnly(ctx)
		if err != nil && ctx.Err() != nil {
			return &exit.Error{
				Err: err, Code: exit.Unknown, Data: "the mode is on, and the other brokers refuse writes",
				Do: "repeat the command once every broker is up, or run `margay read-only off`",
			}
		}
		if err != nil {
			return err
		}
		return a.printReadOnly(status)
	})
}

// askIfBrokersAreDown lets a person avoid a mode that cannot complete. A script goes ahead, because it may
// depend on the other brokers' refusing writes. Its error then names the missing ones.
func (a *app) askIfBrokersAreDown(ctx context.Context, cmd *cobra.Command, client *control.Client) error {
	if !a.Asks(cmd) {
		return nil
	}
	nodes, err := client.Nodes(ctx)
	if err != nil {
		return err
	}
	down := promote.BrokersDown(nodes)
	if down == nil || a.Confirm(ctx, fmt.Sprintf("The mode cannot complete, because %v. The others would refuse writes. Continue?", down)) {
		return nil
	}
	return &exit.Error{Err: down, Code: exit.Refused, Data: "nothing was changed", Do: "start or remove those brokers, or add --yes"}
}

func (a *app) readOnlyOffCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "off",
		Short: "Accept writes again",
		Long: `End the read-only mode after an abandoned switch. Do not run it if a standby has been promoted: both
sites would accept writes, deliver the same jobs and push the same ticks.

If the mode is on, the command asks in a terminal, and otherwise needs --yes. It also ends the handover
of a planned switch, so that another switch is possible.`,
		Example:     "  margay read-only off\n  margay read-only off --context primary.yaml",
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
	}
	terminal.AddYesFlag(cmd)
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		status, err := c.Client.ReadOnly(ctx)
		if err != nil {
			return err
		}
		var loss string
		switch {
		case status.Handover.ID != "":
			loss = "ends a planned switch: the site was " + status.Handover.Describe() + ". If that standby serves, both sites accept writes"
		case status.Enabled: // a standby can be promoted without this site's knowledge
			loss = "ends the read-only mode. If a standby has been promoted, both sites accept writes"
		}
		return a.WithConsent(cmd, loss, func() error {
			if err := c.Client.LiftReadOnly(ctx); err != nil {
				return err
			}
			return a.printReadOnly(control.ReadOnlyStatus{})
		})
	})
}

func (a *app) readOnlyStatusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "status",
		Short:   "Show whether the node or cluster is read-only",
		Long:    `Raw output is "off", "pending" or "complete". While it is pending, some brokers may still accept writes.`,
		Example: "  margay read-only status\n  margay read-only status --output raw",
		Args:    cobra.NoArgs,
	}
	return a.Conn.OnCluster(cmd, func(ctx context.Context, c connect.Call) error {
		status, err := c.Client.ReadOnly(ctx)
		if err != nil {
			return err
		}
		return a.printReadOnly(status)
	})
}

func (a *app) printReadOnly(s control.ReadOnlyStatus) error {
	if !s.Enabled {
		return a.PrintOutcome(s, "off", "the site accepts writes")
	}
	text := "read-only since " + s.Since.Format(time.RFC3339)
	if s.NewSite != "" {
		text += ", with the new site " + s.NewSite
	}
	if s.Handover.ID != "" {
		text += "; " + s.Handover.Describe()
	}
	if !s.Complete {
		return a.PrintOutcome(s, "pending", text+"; pending: "+strings.Join(s.Pending, "; "))
	}
	return a.PrintOutcome(s, "complete", text+"; no broker accepts writes")
}
