// SPDX-License-Identifier: Apache-2.0

// Package server implements the commands that run a server or work on its files.
package server

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
)

type app struct{ *command.App }

// Commands returns the package's top-level commands.
func Commands(run *command.App) []*cobra.Command {
	a := &app{run}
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
