// SPDX-License-Identifier: Apache-2.0

// Package debug implements `margay debug`, which changes a running process's log level and takes
// its profiles.
package debug

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{a.debugCommand()}
}

func (a *app) debugCommand() *cobra.Command {
	var node string
	cmd := &cobra.Command{
		Use:   "debug",
		Short: "Profile a running node or change its log level",
		Long: `Inspect a running node. These commands need permission to manage the node. In a cluster of joined
nodes, choose one with --node. Otherwise they use the first that responds. For a profile, --node may
also name a broker of "margay cluster up".`,
		Example: `  margay debug log-level
  margay debug profile cpu --seconds 10
  margay debug profile heap --node b`,
		Args: cobra.ArbitraryArgs,
		RunE: command.Group,
	}
	cmd.PersistentFlags().StringVar(&node, "node", "", "name of the node to inspect")
	cmd.AddCommand(a.debugLogLevelCommand(&node), a.debugProfileCommand(&node))
	return cmd
}

func (a *app) debugLogLevelCommand(node *string) *cobra.Command {
	return &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Print or change a node's log level",
		Long: `Print a node's log level, or set it to debug, info, warn or error. A change applies immediately. A
reload (SIGHUP) or a restart restores the level from the node's configuration.`,
		Example: `  margay debug log-level
  margay debug log-level debug`,
		Args:        cobra.MaximumNArgs(1),
		ValidArgs:   control.LogLevels(),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			level := ""
			if len(args) == 1 {
				level = args[0]
				if err := new(control.LogLevel).UnmarshalText([]byte(level)); err != nil {
					return &exit.Error{Err: fmt.Errorf("LEVEL %w", err), Code: exit.Usage, Do: "give one of these levels, or no argument to print the current level"}
				}
			}
			return a.debugLogLevel(cmd.Context(), *node, level)
		},
	}
}

func (a *app) debugLogLevel(ctx context.Context, node, level string) error {
	t, err := a.debugTarget(ctx, node, false)
	if err != nil {
		return err
	}
	return a.Conn.WithRESTOf(t, func(c *control.Client) (err error) {
		var got control.LogLevelDocument
		if level == "" {
			got, err = c.LogLevel(ctx)
		} else {
			got, err = c.SetLogLevel(ctx, level)
		}
		if err != nil {
			return err
		}
		return a.PrintOutcome(got, got.Level, "the node logs "+got.Level+" and above")
	})
}
