// SPDX-License-Identifier: Apache-2.0

// Package server implements the commands that run a server or work on its files.
package server

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/storage/tier"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn    *connect.Connector
	global  *command.Globals
	process *command.Process
}

// Commands returns the package's top-level commands.
func Commands(term *terminal.Terminal, conn *connect.Connector, global *command.Globals, process *command.Process) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, process: process}
	return []*cobra.Command{
		a.serveCommand(),
		a.brokerCommand(),
		a.controlPlaneCommand(),
		a.gatewayCommand(),
		a.certCommand(),
		a.configCommand(),
		a.probeCommand(),
		a.backupCommand(),
		a.restoreCommand(),
		a.standbyCommand(),
	}
}

// RecoverCommand returns `margay node recover`.
func RecoverCommand(term *terminal.Terminal, conn *connect.Connector, global *command.Globals, process *command.Process) *cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, process: process}
	return a.recoverCommand()
}

// StoreOpener returns a function that opens the object store of a node's configuration, for `margay log`.
func StoreOpener(term *terminal.Terminal, conn *connect.Connector, global *command.Globals, process *command.Process) func(cmd *cobra.Command, configFile string) (tier.Store, error) {
	a := &app{Terminal: term, conn: conn, global: global, process: process}
	return a.openStore
}
