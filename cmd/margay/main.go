// SPDX-License-Identifier: Apache-2.0

// Command margay runs Margay's servers and command-line tools. Run "margay --help" for a list.
package main

import (
	"cmp"
	"context"
	_ "embed"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/term"

	"margay.dev/cmd/internal/cli"
	"margay.dev/cmd/internal/cli/command"
	_ "margay.dev/cmd/internal/latecollect"
	"margay.dev/cmd/internal/output"
	"margay.dev/cmd/internal/work"
	"margay.dev/internal/keeper"
)

// versionFile holds the version of this source. In a released module, the commit follows.
//
//go:embed VERSION
var versionFile string

// version and commit override versionFile if the linker sets them.
var version, commit string

func main() {
	keeper.Main()
	os.Exit(run())
}

func run() int {
	// With Linux's default socket buffer limits, quic-go would warn on every command. A node logs
	// its own warning. This variable is the library's only switch; commands run by `work` do not inherit it.
	environ := os.Environ()
	_ = os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "true")

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	// The first signal asks for an orderly end. From then on signals act as they do by default, so that
	// a second one ends a process whose orderly end hangs.
	context.AfterFunc(ctx, stop)

	executable, err := os.Executable()
	if err != nil {
		executable = "" // only hints and the demo need it, and the demo reports its absence
	}
	sourceVersion, sourceCommit, _ := strings.Cut(strings.TrimSpace(versionFile), " ")
	return cli.Main(ctx, command.Process{
		Args:    os.Args[1:],
		Getenv:  os.Getenv,
		Environ: func() []string { return slices.Clone(environ) },
		Hangups: hangups,
		Signals: work.CatchSignals,
		Keeper:  keeper.Executable(),
		Version: cmp.Or(version, sourceVersion), Commit: cmp.Or(commit, sourceCommit),
		Executable: executable,

		SurviveClosedPipes: surviveClosedPipes,
		Streams: output.Streams{
			In: os.Stdin, Out: os.Stdout, Err: os.Stderr,
			InTerminal:  term.IsTerminal(int(os.Stdin.Fd())),
			OutTerminal: term.IsTerminal(int(os.Stdout.Fd())),
			ErrTerminal: term.IsTerminal(int(os.Stderr.Fd())),
			Color:       os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb",
		},
	})
}

// hangups are taken only by a command that asks for them: every other one ends with its terminal.
func hangups() (<-chan os.Signal, func()) {
	c := make(chan os.Signal, 1) // one more while one is being handled is as good as many
	signal.Notify(c, syscall.SIGHUP)
	return c, func() { signal.Stop(c) }
}

// surviveClosedPipes handles SIGPIPE instead of ignoring it, because a child would inherit that.
func surviveClosedPipes() { signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) }
