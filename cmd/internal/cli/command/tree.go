// SPDX-License-Identifier: Apache-2.0

package command

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"margay.dev/cmd/internal/exit"
)

// EffectAnnotation is the key under which [Writes] marks a command.
const EffectAnnotation = "effect"

// Writes marks a command that changes data: without a response, its outcome is unknown.
func Writes() map[string]string { return map[string]string{EffectAnnotation: "writes"} }

// Group runs a command that only has subcommands. Without arguments it prints help; any argument is
// an unknown command.
func Group(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cmd.Help()
	}
	cmd.SuggestionsMinimumDistance = 2
	err := fmt.Errorf("unknown command %q for %q", args[0], cmd.CommandPath())
	if near := cmd.SuggestionsFor(args[0]); len(near) > 0 {
		return &exit.Error{Err: err, Code: exit.Usage, Do: fmt.Sprintf("did you mean `%s %s`?", cmd.CommandPath(), strings.Join(near, "` or `"))}
	}
	return err
}

// Parent returns a command that only has subcommands. It shows the examples of the first.
func Parent(use, short string, children ...*cobra.Command) *cobra.Command {
	return ParentOf(&cobra.Command{Use: use, Short: short, Example: children[0].Example}, children...)
}

// ParentOf makes cmd a command that only has subcommands, and returns it. It keeps cmd's help.
func ParentOf(cmd *cobra.Command, children ...*cobra.Command) *cobra.Command {
	cmd.Args, cmd.RunE = cobra.ArbitraryArgs, Group
	cmd.AddCommand(children...)
	return cmd
}

// Examples returns one example of a command for each list of arguments.
func Examples(command string, arguments ...string) string {
	var lines []string
	for _, args := range arguments {
		lines = append(lines, strings.TrimRight("  margay "+command+" "+args, " "))
	}
	return strings.Join(lines, "\n")
}

// Dashed explains why an argument that begins with a dash is parsed as a flag.
func Dashed(what, example string) func(*cobra.Command, error) error {
	return func(_ *cobra.Command, err error) error {
		if unknown, ok := errors.AsType[*pflag.NotExistError](err); ok && strings.Trim(unknown.GetSpecifiedName(), "0123456789") == "" {
			return &exit.Error{Err: err, Code: exit.Usage, Do: "put -- before " + what + ": `" + example + "`"}
		}
		return err
	}
}
