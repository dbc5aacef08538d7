// SPDX-License-Identifier: Apache-2.0

// Package files implements `margay log`, which inspects, verifies, repairs and replays a node's log
// files.
package files

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/storage/tier"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn      *connect.Connector
	records   *records.Printer
	openStore StoreOpener
}

// Commands returns the package's top-level commands.
func Commands(term *terminal.Terminal, conn *connect.Connector, records *records.Printer, openStore StoreOpener) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, records: records, openStore: openStore}
	return []*cobra.Command{
		a.logCommand(),
	}
}

// StoreOpener returns the object store that a node's configuration file or the environment names. If neither
// names one, it returns nil.
type StoreOpener func(cmd *cobra.Command, configFile string) (tier.Store, error)
