// SPDX-License-Identifier: Apache-2.0

// Package program holds what the benchmark commands share: signals, exit codes and progress output.
package program

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"margay.dev/wire/wait"
)

// ExitError is an error that ends the program with this exit code and no message.
type ExitError int

func (e ExitError) Error() string { return fmt.Sprint("exit code ", int(e)) }

// Main calls run with a context that SIGINT and SIGTERM cancel, and exits 1 if run fails.
func Main(name string, run func(ctx context.Context, args []string, out, errOut io.Writer) error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	if code, ok := errors.AsType[ExitError](err); ok {
		os.Exit(int(code))
	}
	if err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintf(os.Stderr, "%s: %v\n", name, err)
		os.Exit(1)
	}
}

// Progress returns a function that prints a line to w and ignores write errors.
func Progress(w io.Writer) func(format string, args ...any) {
	return func(format string, args ...any) { _, _ = fmt.Fprintf(w, format+"\n", args...) }
}

// Sleep waits until d has passed or ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	if !wait.Sleep(ctx, d) {
		return ctx.Err()
	}
	return nil
}

// Numbers reads a list with commas. An item that is no number becomes 0.
func Numbers(list string) (all []int) {
	for item := range strings.SplitSeq(list, ",") {
		n, _ := strconv.Atoi(item)
		all = append(all, n)
	}
	return all
}

// Flags returns an empty set of flags that prints its help to errOut, and returns its errors.
func Flags(name string, errOut io.Writer) *flag.FlagSet {
	fs := flag.NewFlagSet(name, flag.ContinueOnError)
	fs.SetOutput(errOut)
	return fs
}
