// SPDX-License-Identifier: Apache-2.0

// Package schema implements `margay schema`, which registers, checks, lists and imports the
// subjects of a schema registry.
package schema

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/cmd/internal/cli/terminal"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn       *connect.Connector
	global     *command.Globals
	process    *command.Process
	registries *registries.Opener
}

// Commands returns the package's top-level commands.
func Commands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	process *command.Process,
	registries *registries.Opener,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, process: process, registries: registries}
	return []*cobra.Command{
		a.schemaCommand(),
	}
}
