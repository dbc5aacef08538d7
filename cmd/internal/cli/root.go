// SPDX-License-Identifier: Apache-2.0

// Package cli implements the margay commands. It reads flags, environment variables and contexts,
// calls the public Go and REST clients, and prints the results.
package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"strconv"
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

// app is one run of the command line.
type app struct {
	Process
	*output.Printer
	global  globals
	partial *partial // nil unless reads may leave out shards
	started bool     // the command line was parsed, so later failures are not usage errors
}

// globals are the flags that every command has.
type globals struct {
	output  output.Format
	context string
	address string
	token   string
	ca      string
	timeout time.Duration
}

const effectAnnotation = "effect"

// writes marks a command that changes data: without a response, its outcome is unknown.
func writes() map[string]string { return map[string]string{effectAnnotation: "writes"} }

// Main runs the command line until it is done or ctx ends, and returns the exit code.
func Main(ctx context.Context, p Process) int {
	a := &app{Process: p, global: globals{output: output.Text}}
	// Errors before the flags are read are reported as text, like everything a person mistyped.
	a.Printer = output.NewPrinter(output.Text, p.Streams)

	root := a.root()
	root.SetArgs(p.Args)
	root.SetIn(p.Streams.In)
	root.SetOut(p.Streams.Out)
	root.SetErr(p.Streams.Err)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = a.partial.incomplete()
	}
	if err != nil && !a.started {
		err = misuse(cmd, err)
		a.Printer = output.NewPrinter(a.global.output, p.Streams) // as far as the flags were understood
	}
	if closed := a.Close(); err == nil && closed != nil {
		err = fmt.Errorf("write standard output: %w", closed)
	}
	if err == nil {
		return exit.Done
	}
	effect := exit.Reads
	if cmd.Annotations[effectAnnotation] != "" {
		effect = exit.Writes
	}
	r := exit.Describe(err, effect)
	a.Fail(r)
	return r.Exit
}

func misuse(cmd *cobra.Command, err error) error {
	f := &exit.Error{Err: err, Code: exit.Usage, Do: fmt.Sprintf("see `%s --help`", cmd.CommandPath())}
	if own, ok := errors.AsType[*exit.Error](err); ok && own.Do != "" {
		f.Do = own.Do
	}
	return f
}

func (a *app) root() *cobra.Command {
	root := &cobra.Command{
		Use:   "margay",
		Short: "Durable streams, caches and queues on one log",
		Long: `Margay is a streaming platform with streams, caches and queues. This binary contains the servers and
the commands that use them. To get started, run 'margay demo' or 'margay serve'.

Exit codes:
  0  success
  1  unknown outcome (the operation may have been applied), or an internal error
  2  invalid command line, environment or context; nothing was attempted
  3  no response within --timeout
  4  refused; the operation was not applied
  5  not found

Flags override environment variables (MARGAY_OUTPUT, MARGAY_CONTEXT, MARGAY_ADDRESS, MARGAY_TOKEN,
MARGAY_CA, MARGAY_TIMEOUT), which override the context.

Durations are written as 500ms, 1.5h, 7d or 1w. Sizes are decimal (10GB, 10G) or binary (10GiB,
10Gi). A time without a zone is local time.`,
		Example: `  margay demo
  margay serve`,
		Args:              cobra.ArbitraryArgs,
		RunE:              group,
		PersistentPreRunE: a.start,
		SilenceErrors:     true,
		SilenceUsage:      true,
	}
	a.addGlobals(root)
	root.AddCommand(
		a.demoCommand(),
		a.benchCommand(),
		a.serveCommand(),
		a.brokerCommand(),
		a.clusterCommand(),
		a.controlPlaneCommand(),
		a.gatewayCommand(),
		a.consoleCommand(),
		a.certCommand(),
		a.shardCommand(),
		a.nodeCommand(),
		a.moveCommand(),
		a.eventCommand(),
		a.connectionCommand(),
		a.streamCommand(),
		a.cacheCommand(),
		a.queueCommand(),
		a.pubCommand(),
		a.subCommand(),
		a.putCommand(),
		a.getCommand(),
		a.delCommand(),
		a.incrCommand(),
		a.touchCommand(),
		a.watchCommand(),
		a.pushCommand(),
		a.consumeCommand(),
		a.workCommand(),
		a.groupCommand(),
		a.deadLetterCommand(),
		a.trimCommand(),
		a.backupCommand(),
		a.restoreCommand(),
		a.statusCommand(),
		a.topCommand(),
		a.probeCommand(),
		a.logCommand(),
		a.simCommand(),
		a.configCommand(),
		a.debugCommand(),
		a.contextCommand(),
		a.versionCommand(),
	)
	root.AddCommand(a.tenancyCommands()...)
	organizeHelp(root)
	return root
}

// start runs once the command line was parsed, before the command.
func (a *app) start(cmd *cobra.Command, _ []string) error {
	if err := a.readEnvironment(cmd); err != nil {
		return err
	}
	a.expandPaths(cmd.Flags())
	if a.global.timeout <= 0 {
		return exit.Misuse("--timeout %v: must be above zero", a.global.timeout)
	}
	a.Printer = output.NewPrinter(a.global.output, a.Streams)
	if cmd.HasSubCommands() {
		return nil // only help or a misspelled command is left
	}
	a.started = true
	return checkPlatform(cmd, runtime.GOOS, strconv.IntSize)
}

// group runs a command that only has subcommands. Without arguments it prints help; any argument is
// an unknown command.
func group(cmd *cobra.Command, args []string) error {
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
