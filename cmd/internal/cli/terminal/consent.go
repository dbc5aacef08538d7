// SPDX-License-Identifier: Apache-2.0

package terminal

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/exit"
)

// This file holds the rule for steps that can delete or skip data. If standard input is a terminal, the
// user is told what is lost, and is asked. Otherwise the step is refused. --yes is consent in both cases.

// AddYesFlag defines --yes, which [Terminal.WithConsent] and [Terminal.Asks] need.
func AddYesFlag(cmd *cobra.Command) {
	cmd.Flags().BoolP("yes", "y", false, "consent to deleting or skipping data; required if standard input is not a terminal")
}

// SaidYes reports whether --yes was given.
func SaidYes(cmd *cobra.Command) bool { return cmd.Flag("yes").Value.String() == "true" }

// Asks reports whether the command would ask for consent.
func (term *Terminal) Asks(cmd *cobra.Command) bool {
	return !SaidYes(cmd) && term.Streams.InTerminal
}

// WithConsent runs step under the rule. The loss completes "this permanently ...", and is empty if the
// step is harmless.
func (term *Terminal) WithConsent(cmd *cobra.Command, loss string, step func() error) error {
	if loss == "" || SaidYes(cmd) {
		return step()
	}
	if !term.Asks(cmd) {
		return &exit.Error{
			Err:  fmt.Errorf("this permanently %s: confirm with --yes", loss),
			Code: exit.Usage,
			Data: "nothing was changed",
			Do:   "add --yes, or run the command in a terminal",
		}
	}
	if !term.Confirm(cmd.Context(), "This permanently "+loss+". Continue?") {
		return &exit.Error{Err: errors.New("the change was not confirmed"), Code: exit.Refused, Data: "nothing was changed", Do: "type y, or add --yes"}
	}
	return step()
}

// Irreversible puts a whole command under the rule, if its command line is enough to tell the loss.
func (term *Terminal) Irreversible(cmd *cobra.Command, loss func(args []string) string) *cobra.Command {
	AddYesFlag(cmd)
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return term.WithConsent(cmd, loss(args), func() error { return run(cmd, args) })
	}
	return cmd
}

// Confirm asks a question on standard error, and reports whether the reply was yes. If ctx ends
// first, it returns false.
func (term *Terminal) Confirm(ctx context.Context, question string) bool {
	term.Warn("%s [y/N]", question)
	typed := make(chan string, 1)
	go func() { // a read from a terminal cannot be cancelled; it ends with the process
		typed <- strings.ToLower(strings.TrimSpace(readLine(term.Streams.In)))
	}()
	select {
	case line := <-typed:
		return line == "y" || line == "yes"
	case <-ctx.Done():
		return false
	}
}

// readLine reads byte by byte, because the following lines belong to the shell. It returns at most the
// first bytes of the line.
func readLine(in io.Reader) string {
	const kept = 256
	var line []byte
	var next [1]byte
	for {
		_, err := io.ReadFull(in, next[:])
		// A terminal leaves Enter as CR if it arrived while the shell's line editor was active.
		if err != nil || next[0] == '\n' || next[0] == '\r' {
			return string(line)
		}
		if len(line) < kept {
			line = append(line, next[0])
		}
	}
}
