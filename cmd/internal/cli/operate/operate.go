// SPDX-License-Identifier: Apache-2.0

// Package operate implements the commands that watch and steer a running cluster: its status,
// nodes, shards, moves, catalog and format version. They call the control plane, and open no node's
// files.
package operate

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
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
func StandbyCommands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{a.standbyListCommand(), a.standbyForgetCommand()}
}
