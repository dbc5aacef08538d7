// SPDX-License-Identifier: Apache-2.0

// Package command holds what all margay commands share: the global flags, the chosen context,
// connections and flag types.
package command

import (
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
)

// Process is a command's view of its process.
type Process struct {
	Args    []string // without the program's name
	Getenv  func(string) string
	Environ func() []string // all of the environment, as os.Environ; nil: none
	Version string          // empty: not a release build
	Commit  string          // empty: the revision that Go recorded, if any
	// Executable is the path of this binary, for the demo's child process and for printed commands.
	Executable string
	Streams    output.Streams
	// Hangups starts delivering reload signals while a node runs. If nil, there are none.
	Hangups func() (signals <-chan os.Signal, stop func())
}

// App is one run of the command line.
type App struct {
	Process
	*output.Printer
	Global  Globals
	Partial *partial // nil unless reads may leave out shards

	names realNames
}

// Globals are the flags that every command has.
type Globals struct {
	Output  output.Format
	Context string
	address string
	token   string
	Ca      string
	Timeout time.Duration
}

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

// PrintOutcome prints the form of a result that --output selects.
func (a *App) PrintOutcome(document any, raw, text string) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(document)
	case output.Raw:
		return a.Raw([]byte(raw))
	default:
		return a.Line("%s", text)
	}
}

// MaxProfile is the longest profile, in seconds. A node must respond within five minutes.
const MaxProfile = 240
