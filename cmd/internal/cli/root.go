// SPDX-License-Identifier: Apache-2.0

// Package cli is the margay command line. It assembles the tree of commands from the families in
// the packages below it, runs one command, and reports its error. docs/design/cli.md lists the
// families and the parts that they share.
package cli

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
)

// app is one run of the command line.
type app struct {
	*family.Base

	started bool // the command line was parsed, so later failures are not usage errors
}

func newApp(p *command.Process) *app {
	// Errors before the flags are read are reported as text, like everything a person mistyped.
	term := terminal.New(p.Streams)
	global := &command.Globals{Output: output.Text}
	conn := connect.New(term, global, p)
	return &app{Base: &family.Base{Terminal: term, Conn: conn, Global: global, Process: p}}
}

// Main runs the command line until it is done or ctx ends, and returns the exit code.
func Main(ctx context.Context, p command.Process) int {
	a := newApp(&p)
	root := a.root()
	root.SetArgs(p.Args)
	root.SetIn(p.Streams.In)
	root.SetOut(p.Streams.Out)
	root.SetErr(p.Streams.Err)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = a.Conn.Partial.Incomplete()
	}
	if err != nil && !a.started {
		err = misuse(cmd, err)
		a.SetFormat(a.Global.Output) // as far as the flags were understood
	}
	if closed := a.Close(); err == nil && closed != nil && !output.ReaderLeft(closed) {
		err = fmt.Errorf("write standard output: %w", closed)
	}
	if err == nil {
		a.Succeeded()
		return exit.Done
	}
	if status, passedOn := errors.AsType[exit.StatusError](err); passedOn {
		return int(status)
	}
	r := exit.Describe(err, effectOf(cmd))
	adviseGrant(cmd, err, &r)
	r.What, r.Coded, r.Do = a.Conn.WithRealNames(r.What), a.Conn.WithRealNames(r.Coded), a.Conn.WithRealNames(r.Do)
	a.Fail(r)
	return r.Exit
}

func effectOf(cmd *cobra.Command) exit.Effect {
	if cmd.Annotations[command.EffectAnnotation] == "" {
		return exit.Reads
	}
	switch cmd.Name() {
	case "delete", "cursor-delete", "del", "purge", "trim", "discard", "cancel":
		return exit.Deletes
	}
	return exit.Writes
}

func misuse(cmd *cobra.Command, err error) error {
	f := &exit.Error{Err: explainArguments(cmd, err), Code: exit.Usage, Do: fmt.Sprintf("see `%s --help`", cmd.CommandPath())}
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
  6  the worker of a call replied with an error

Flags override environment variables (MARGAY_OUTPUT, MARGAY_CONTEXT, MARGAY_ADDRESS, MARGAY_TOKEN,
MARGAY_CA, MARGAY_TIMEOUT), which override the context.

A command that can delete or skip data asks first if standard input is a terminal. Otherwise it
exits with 2, unless it has --yes. Deleting keys or messages that you name needs neither.

Durations are written as 500ms, 1.5h, 7d or 1w. Sizes are decimal (10GB, 10G) or binary (10GiB,
10Gi). A time without a zone is local time.`,
		Example: `  margay demo
  margay serve`,
		Args:              cobra.ArbitraryArgs,
		RunE:              command.Group,
		PersistentPreRunE: a.start,
		SilenceErrors:     true,
		SilenceUsage:      true,
	}
	a.Global.Define(root)
	a.addVersionFlag(root)
	root.AddCommand(a.versionCommand())
	first := ""
	if len(a.Process.Args) > 0 {
		first = a.Process.Args[0]
	}
	a.addFamilies(root, first)
	completeOnlyPlainText(root)
	organizeHelp(root)
	return root
}

// start runs once the command line was parsed, before the command.
func (a *app) start(cmd *cobra.Command, _ []string) error {
	if err := a.Process.ReadEnvironment(cmd); err != nil {
		return err
	}
	if err := checkTargetFlags(cmd); err != nil {
		return err
	}
	a.Process.ExpandPaths(cmd.Flags())
	if cmd.Flags().Changed("tiered") { // the brokers first test their store
		a.Global.AllowMoreTime(cmd)
	}
	if a.Global.Timeout <= 0 {
		return exit.Misuse("--timeout %v: must be above zero", a.Global.Timeout)
	}
	a.SetFormat(a.Global.Output)
	// A command with subcommands may also act by itself, as `node invite` does.
	if cmd.HasSubCommands() && cmd.Annotations[command.EffectAnnotation] == "" {
		return nil // only help or a misspelled command is left
	}
	a.started = true
	return checkPlatform(cmd, runtime.GOOS, strconv.IntSize)
}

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
	if (system != "windows" && bits == 64) || slices.Contains(remoteCommands, cmd.CommandPath()) {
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

func (a *app) versionCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Print version and build information",
		Example: `  margay version
  margay version --output json`,
		Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return a.printVersion() },
	}
}

// addVersionFlag makes `margay --version` the same as `margay version`. Cobra's own flag would ignore --output.
func (a *app) addVersionFlag(root *cobra.Command) {
	wanted := root.Flags().Bool("version", false, "print version and build information")
	run := root.RunE
	root.RunE = func(cmd *cobra.Command, args []string) error {
		if *wanted && len(args) == 0 {
			return a.printVersion()
		}
		return run(cmd, args)
	}
}

func (a *app) printVersion() error {
	v := a.Process.Build()
	v.TimeZones = broker.ZoneRelease()
	commit := ""
	if v.Commit != "" {
		commit = " " + v.Commit
		if v.Modified {
			commit += "+changes"
		}
	}
	return a.PrintOutcome(v, v.Version, fmt.Sprintf("margay %s%s (%s, %s)", v.Version, commit, v.Go, v.Platform))
}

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
