// SPDX-License-Identifier: Apache-2.0

package debug

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type profileFlags struct {
	seconds int
	out     string
}

func (a *app) debugProfileCommand(node *string) *cobra.Command {
	var f profileFlags
	cmd := &cobra.Command{
		Use:   "profile " + strings.Join(control.Profiles(), "|"),
		Short: "Take a profile of a node and write it to a file",
		Long: `Profile a running node and write the result to a file for ` + "`go tool pprof`" + ` (or, for a trace,
` + "`go tool trace`" + `).

cpu, block, mutex and trace are recorded for --seconds. heap, allocs and goroutine are snapshots;
with --seconds they show the change over that time. Block and mutex sampling is enabled only while
recording.`,
		Example: `  margay debug profile cpu --seconds 10
  margay debug profile heap --out heap.pprof`,
		Args:      cobra.ExactArgs(1),
		ValidArgs: control.Profiles(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.seconds < 0 || f.seconds > command.MaxProfile {
				return &exit.Error{Err: fmt.Errorf("--seconds %d", f.seconds), Code: exit.Usage, Do: fmt.Sprintf("choose 1 to %d seconds", command.MaxProfile)}
			}
			switch args[0] {
			case "heap", "allocs", "goroutine":
				if !cmd.Flags().Changed("seconds") {
					f.seconds = 0
				}
			default:
				f.seconds = max(1, f.seconds)
			}
			return a.profile(cmd.Context(), *node, args[0], &f)
		},
	}
	cmd.Flags().IntVar(&f.seconds, "seconds", 10, "recording time in seconds")
	cmd.Flags().StringVar(&f.out, "out", "", "file to write (default KIND.pprof, or trace.out)")
	return cmd
}

// profileView is a profile that was taken, in JSON.
type profileView struct {
	Profile string `json:"profile"`
	File    string `json:"file"`
	Bytes   int    `json:"bytes"`
}

func (a *app) profile(ctx context.Context, node, kind string, f *profileFlags) error {
	t, err := a.debugTarget(ctx, node, true)
	if err != nil {
		return err
	}
	c, err := a.Conn.REST(t)
	if err != nil {
		return err
	}
	defer c.Close()
	b, err := c.Profile(ctx, kind, time.Duration(f.seconds)*time.Second)
	if errors.Is(err, code.NotFound) && node == "" { // a separate control plane lacks the route
		if node = a.firstLocalBroker(ctx, c); node == "" {
			return &exit.Error{Err: code.New(code.NotFound, "%s serves no profiles; brokers do", t.HTTP), Do: profileOfBroker}
		}
		if a.Format() == output.Text {
			a.Warn("profiling broker %s; --node chooses another", node)
		}
		return a.profile(ctx, node, kind, f)
	}
	if err != nil {
		return connect.Reached(err, t.HTTP)
	}
	if a.Format() == output.Raw {
		return a.Raw(b)
	}
	out := f.out
	if out == "" {
		out = kind + ".pprof"
		if kind == "trace" {
			out = "trace.out"
		}
	}
	if err := os.WriteFile(out, b, 0o600); err != nil {
		return fmt.Errorf("write the profile: %w", err)
	}
	if a.Format() == output.JSON {
		return a.JSON(profileView{Profile: kind, File: out, Bytes: len(b)})
	}
	tool := "pprof"
	if kind == "trace" {
		tool = "trace"
	}
	return a.Line("wrote %s (%d bytes); `go tool %s %s` reads it", out, len(b), tool, out)
}
