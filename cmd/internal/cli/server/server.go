// SPDX-License-Identifier: Apache-2.0

// Package server implements the commands that run a server or work on its files.
package server

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
	"margay.dev/storage/tier"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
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
func RecoverCommand(base *family.Base) *cobra.Command {
	a := &app{Base: base}
	return a.recoverCommand()
}

// StoreOpener returns a function that opens the object store of a node's configuration, for `margay log`.
func StoreOpener(base *family.Base) func(cmd *cobra.Command, configFile string) (tier.Store, error) {
	a := &app{Base: base}
	return a.openStore
}
