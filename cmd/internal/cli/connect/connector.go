// SPDX-License-Identifier: Apache-2.0

// Package connect leads a command to its cluster. A [Connector] resolves the [Target] from the
// context, the environment and the flags, and opens clients of the brokers and the control plane.
// It keeps the stored context up to date with the cluster's members and CAs. The package also adds
// remedies to those clients' errors.
package connect

import (
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
)

// Connector opens the connections of one run.
type Connector struct {
	Partial *Partial // nil unless reads may leave out shards

	term    *terminal.Terminal
	global  *command.Globals
	process *command.Process
	names   realNames
}

// New returns a Connector. It reads global at each use, so the flags may be parsed later.
func New(term *terminal.Terminal, global *command.Globals, process *command.Process) *Connector {
	return &Connector{term: term, global: global, process: process}
}
