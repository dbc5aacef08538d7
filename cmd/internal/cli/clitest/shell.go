// SPDX-License-Identifier: Apache-2.0

// Package clitest runs command lines inside a test, and has a stub of the control plane for them.
package clitest

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/output"
)

// Shell runs command lines the way a script does, with an environment and files of its own.
type Shell struct {
	Env map[string]string
	In  string // standard input
}

// Environ returns the environment in the form of [os.Environ].
func (s Shell) Environ() []string {
	var all []string
	for name, value := range s.Env {
		all = append(all, name+"="+value)
	}
	return all
}

// Result holds the exit code, standard output and standard error of a command line.
type Result struct {
	Code     int
	Out, Err string
}

// Run runs a command line, which lacks the name of the program.
func (s Shell) Run(ctx context.Context, args ...string) Result {
	var out, errs bytes.Buffer
	code := cli.Main(ctx, command.Process{
		Args:    args,
		Getenv:  func(name string) string { return s.Env[name] },
		Environ: s.Environ,
		Version: "1.2.3",
		Streams: output.Streams{In: strings.NewReader(s.In), Out: &out, Err: &errs},
	})
	return Result{code, out.String(), errs.String()}
}

// MustRun runs the words of args with in as standard input, and returns standard output. It fails
// the test unless the exit code is 0.
func (s Shell) MustRun(t *testing.T, in, args string) string {
	t.Helper()
	s.In = in
	got := s.Run(t.Context(), strings.Fields(args)...)
	if got.Code != 0 {
		t.Errorf("margay %s: %+v", args, got)
	}
	return got.Out
}
