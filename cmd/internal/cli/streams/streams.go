// SPDX-License-Identifier: Apache-2.0

// Package streams implements the commands that publish to streams, read them and trim them. Package
// logs has those that create, change and delete a stream.
package streams

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/encode"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/terminal"
)

// app holds what the package's commands use.
type app struct {
	*terminal.Terminal
	conn     *connect.Connector
	global   *command.Globals
	records  *records.Printer
	encoders *encode.Schemas
	source   *publish.Source
}

// Commands returns the package's top-level commands.
func Commands(
	term *terminal.Terminal,
	conn *connect.Connector,
	global *command.Globals,
	records *records.Printer,
	encoders *encode.Schemas,
	source *publish.Source,
) []*cobra.Command {
	a := &app{Terminal: term, conn: conn, global: global, records: records, encoders: encoders, source: source}
	return []*cobra.Command{
		a.streamCommand(),
		encoders.Encodable(a.pubCommand()),
		records.Decodable(a.encodingKeys(a.subCommand())),
		a.trimCommand(),
	}
}
