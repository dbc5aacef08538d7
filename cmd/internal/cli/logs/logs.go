// SPDX-License-Identifier: Apache-2.0

// Package logs implements the commands that streams, caches and queues have in common: they create,
// list, show, change, delete and measure logs.
package logs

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
}

// Commands returns the package's top-level commands.
func Commands(term *terminal.Terminal, conn *connect.Connector, global *command.Globals) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global}
	return []*cobra.Command{
		a.usageCommand(),
		a.lagCommand(),
		a.keyPlacementCommand(),
	}
}

// Subcommands returns create, list, info, update and delete for each preset. A preset's name is also that of
// their parent command.
func Subcommands(term *terminal.Terminal, conn *connect.Connector, global *command.Globals) map[string][]*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global}
	byPreset := map[string][]*cobra.Command{}
	for _, k := range collections() {
		byPreset[k.preset] = a.collectionCommands(k)
	}
	return byPreset
}
