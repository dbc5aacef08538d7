// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
)

// serverCommands, with their subcommands, run a node or write its files. They rely on POSIX file
// semantics and on memory budgets that exceed a 32-bit int.
var serverCommands = []string{
	"margay serve", "margay broker", "margay controlplane", "margay cluster", "margay demo",
	"margay cert", "margay backup", "margay restore", "margay log repair", "margay bench storage",
	"margay standby",
}

// remoteCommands are subcommands of those that only call a server.
var remoteCommands = []string{"margay standby list", "margay standby forget"}

// checkPlatform refuses a server command on a system that supports only clients.
func checkPlatform(cmd *cobra.Command, system string, bits int) error {
	if system != "windows" && bits == 64 || slices.Contains(remoteCommands, cmd.CommandPath()) {
		return nil
	}
	for c := cmd; c != nil; c = c.Parent() {
		if slices.Contains(serverCommands, c.CommandPath()) {
			return exit.Misuse("`%s` needs 64-bit Linux or macOS; this build runs only client commands",
				cmd.CommandPath())
		}
	}
	return nil
}
