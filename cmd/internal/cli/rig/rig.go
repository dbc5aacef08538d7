// SPDX-License-Identifier: Apache-2.0

// Package rig implements the commands that test Margay: the demo, benchmarks, local clusters, chaos
// runs and the simulator.
package rig

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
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
		a.demoCommand(),
		a.benchCommand(),
		a.clusterCommand(),
		a.simCommand(),
	}
}
