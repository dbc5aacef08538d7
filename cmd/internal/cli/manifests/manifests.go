// SPDX-License-Identifier: Apache-2.0

// Package manifests implements `margay export` and `margay apply`. Package manifest reads and
// writes their files.
package manifests

import (
	"github.com/spf13/cobra"

	"margay.dev/broker"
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

	schedules broker.ScheduleRules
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
		a.exportCommand(),
		a.applyCommand(),
	}
}
