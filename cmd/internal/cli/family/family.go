// SPDX-License-Identifier: Apache-2.0

// Package family holds the base that the families of commands embed.
package family

import (
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
)

// Base holds the parts of one run that commands of every kind use. A part that only some families
// need is a parameter of their Commands functions instead.
//
// The tree of commands is built before the flags are parsed, so a command reads the parts only when
// it runs.
type Base struct {
	*terminal.Terminal
	Conn    *connect.Connector
	Global  *command.Globals
	Process *command.Process
}
