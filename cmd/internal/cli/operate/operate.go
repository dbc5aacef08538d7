// SPDX-License-Identifier: Apache-2.0

// Package operate implements the commands that watch and steer a running cluster: its status,
// nodes, shards, moves, catalog and format version. They call the control plane, and open no node's
// files.
package operate

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn   *connect.Connector
	global *command.Globals
	getenv func(string) string
}

// Commands returns the package's top-level commands.
func Commands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	getenv func(string) string,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, getenv: getenv}
	return []*cobra.Command{
		a.statusCommand(),
		a.topCommand(),
		a.consoleCommand(),
		a.shardCommand(),
		a.nodeCommand(),
		a.moveCommand(),
		a.eventCommand(),
		a.catalogCommand(),
		a.formatCommand(),
		a.readOnlyCommand(),
		a.connectionCommand(),
	}
}

// StandbyCommands returns the subcommands of `margay standby` that act on the primary.
func StandbyCommands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	getenv func(string) string,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, getenv: getenv}
	return []*cobra.Command{a.standbyListCommand(), a.standbyForgetCommand()}
}
