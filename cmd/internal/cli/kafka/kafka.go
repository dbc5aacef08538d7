// SPDX-License-Identifier: Apache-2.0

// Package kafka implements the commands for Kafka's groups and transactions, and `margay
// kafka-import`. Package kafkaimport does the import's work.
package kafka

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
	getenv func(string) string
}

// Commands returns the package's top-level commands.
func Commands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	getenv func(string) string,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, getenv: getenv}
	return []*cobra.Command{
		a.kafkaGroupCommand(),
		a.kafkaTransactionCommand(),
		a.kafkaImportCommand(),
	}
}
