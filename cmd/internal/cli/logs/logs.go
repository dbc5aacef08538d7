// SPDX-License-Identifier: Apache-2.0

// Package logs implements the commands that streams, caches and queues have in common: they create,
// list, show, change, delete and measure logs.
package logs

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/family"
)

type app struct{ *family.Base }

// Commands returns the package's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{Base: base}
	return []*cobra.Command{
		a.usageCommand(),
		a.lagCommand(),
		a.keyPlacementCommand(),
	}
}

// Subcommands returns create, list, info, update and delete for each preset. A preset's name is also that of
// their parent command.
func Subcommands(base *family.Base) map[string][]*cobra.Command {
	a := &app{Base: base}
	byPreset := map[string][]*cobra.Command{}
	for _, k := range collections() {
		byPreset[k.preset] = a.collectionCommands(k)
	}
	return byPreset
}
