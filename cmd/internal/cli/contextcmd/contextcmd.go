// SPDX-License-Identifier: Apache-2.0

// Package contextcmd implements `margay context`, which manages the saved addresses and credentials
// of clusters. Package contexts stores them.
package contextcmd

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
	getenv     func(string) string
	registries *registries.Opener
}

// Commands returns the package's top-level commands.
func Commands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	getenv func(string) string,
	registries *registries.Opener,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, getenv: getenv, registries: registries}
	return []*cobra.Command{
		a.contextCommand(),
	}
}
