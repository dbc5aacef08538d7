// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"slices"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/human"
)

// completeOnlyPlainText makes a command and its subcommands offer no argument that means more to a shell than its
// text. Other users choose keys and names, and bash expands what it is offered, so it would run $(...).
func completeOnlyPlainText(cmd *cobra.Command) {
	if complete := cmd.ValidArgsFunction; complete != nil {
		cmd.ValidArgsFunction = func(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
			names, directive := complete(cmd, args, word)
			return slices.DeleteFunc(names, func(name string) bool { return human.Pasted(name) != name }), directive
		}
	}
	for _, sub := range cmd.Commands() {
		completeOnlyPlainText(sub)
	}
}
