// SPDX-License-Identifier: Apache-2.0

// Package processors holds the commands that inspect and repair processors. They all use the REST API,
// so each change has an audit entry.
package processors

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type app struct{ *family.Base }

// Commands returns the family's top-level commands.
func Commands(base *family.Base) []*cobra.Command {
	a := &app{base}
	return []*cobra.Command{command.ParentOf(&cobra.Command{
		Use:   "processor",
		Short: "Inspect and repair exactly-once processors",
		Long: `A processor reads a stream, keeps a state for each key in a cache, and emits effects exactly once.
An application creates it with the Go client's Process. A cache has at most one processor, so these
commands take the name of that cache.`,
		Example: "  margay processor list\n  margay processor info vehicles",
	}, a.listCommand(), a.infoCommand(), a.resumeCommand(), a.resetCommand(), a.deleteCommand())}
}

// onProcessor makes cmd call run with the processor of the cache in its argument.
func (a *app) onProcessor(cmd *cobra.Command, run func(context.Context, control.Processor, *control.ProcessorDocument) error) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	cmd.ValidArgsFunction = a.Conn.CompleteLogs(control.PresetCache)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, cache string) error {
			p := c.Processor(tenant, namespace, cache)
			doc, err := p.Get(cmd.Context())
			if errors.Is(err, code.NotFound) {
				return &exit.Error{Err: err, Do: "name the cache that holds the processor's state, as `margay processor list` shows it"}
			}
			if err != nil {
				return err
			}
			return run(cmd.Context(), p, &doc)
		})
	}
	return cmd
}

func (a *app) listCommand() *cobra.Command {
	var prefix string
	cmd := &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the processors with their members, lag and blocked shards",
		Long: `List the processors whose state you may read or manage. LAG is the number of retained records that a
processor has not processed. BLOCKED shows the first blocked shard of its input, with the reason.`,
		Example: command.Examples("processor list", "", "--prefix acme/prod/ --output json"),
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.Conn.WithREST(func(c *control.Client) error { return a.list(cmd.Context(), c, prefix) })
		},
	}
	cmd.Flags().StringVar(&prefix, "prefix", "", "only caches whose full name starts with this, such as acme/ or acme/prod/")
	return cmd
}

func (a *app) list(ctx context.Context, c *control.Client, prefix string) error {
	var all []control.ProcessorSummary
	var incomplete []string
	var page control.ProcessorPage
	for more := true; more; more = page.Next != "" {
		var err error
		if page, err = c.Processors(ctx, prefix, page.Next); err != nil {
			return err
		}
		all = append(all, page.Items...)
		incomplete = append(incomplete, page.Incomplete...)
	}
	if len(incomplete) > 0 {
		slices.Sort(incomplete)
		a.Warn("some shards did not report, so processors may be missing: %s", a.Conn.WithRealNames(human.FirstFew(slices.Compact(incomplete))))
	}
	if len(all) == 0 {
		a.Note("no processors were found")
		return nil
	}
	for _, p := range all {
		if p.Error != "" {
			a.Warn("warning: processor %s of %s: %s", p.Name, a.Conn.Shown(p.State), p.Error)
		}
	}
	return terminal.PrintItems(a.Terminal, all, "CACHE PROCESSOR INPUT MEMBERS LAG BLOCKED", a.listRow)
}

func (a *app) listRow(p control.ProcessorSummary) []any {
	input, lag := human.Unknown, human.Unknown
	if p.Input != "" {
		input = a.Conn.Shown(p.Input)
	}
	if p.Lag != nil {
		lag = human.Digits(*p.Lag)
	}
	blocked := strconv.Itoa(len(p.Blocked)) // raw output stays a number
	if a.Format() == output.Text {
		blocked = human.Blocked(p.Blocked, p.FirstBlock)
	}
	return []any{a.Conn.Shown(p.State), p.Name, input, p.Members, lag, blocked}
}

func (a *app) infoCommand() *cobra.Command {
	return a.onProcessor(&cobra.Command{
		Use:   "info CACHE",
		Short: "Show a processor's members, its position in each shard, and why any is blocked",
		Long: `Show the processor that keeps its state in CACHE. A blocked shard has committed all earlier records,
and is retried, while the other shards continue. Raw output has one line for each shard of the input.`,
		Example: command.Examples("processor info", "vehicles", "fleet/vehicles --output json"),
	}, func(_ context.Context, _ control.Processor, doc *control.ProcessorDocument) error {
		if a.Format() == output.JSON {
			return a.JSON(doc)
		}
		if doc.LagUnknown != "" {
			a.Warn("warning: cannot measure the lag: %s", doc.LagUnknown)
		}
		if a.Format() == output.Raw {
			return a.printShards(doc)
		}
		return errors.Join(a.Table(nil, a.facts(doc)), a.Line(""), a.printShards(doc), a.printBlocks(doc))
	})
}

func lagText(doc *control.ProcessorDocument, lag uint64) string {
	if doc.LagUnknown != "" {
		return human.Unknown
	}
	return human.Digits(lag)
}

func (a *app) facts(doc *control.ProcessorDocument) [][]string {
	rows := [][]string{
		{"processor", doc.Name}, {"input", a.Conn.Shown(doc.Input)}, {"state", a.Conn.Shown(doc.State)}, {"lag", lagText(doc, doc.Lag)},
	}
	if len(doc.Members) == 0 {
		return append(rows, []string{"members", "none"})
	}
	label := "members"
	for _, m := range doc.Members {
		rows = append(rows, []string{label, m.Name})
		label = ""
	}
	return rows
}

func (a *app) printShards(doc *control.ProcessorDocument) error {
	return terminal.PrintItems(a.Terminal, doc.Shards, "SHARD OFFSET LAG OWNER BLOCKED", func(s control.ProcessorShard) []any {
		cause := ""
		if s.Blocked != nil {
			cause = s.Blocked.Cause
		}
		return []any{s.Shard, s.Offset, lagText(doc, s.Lag), s.Owner, cause}
	})
}

func (a *app) printBlocks(doc *control.ProcessorDocument) error {
	for _, s := range doc.Blocked() {
		b := s.Blocked
		rows := [][]string{
			{a.Bad("blocked"), fmt.Sprintf("shard %d at offset %d", s.Shard, b.Offset)},
			{"reason", b.Reason},
		}
		if !b.Since.IsZero() {
			rows = append(rows, []string{"since", b.Since.Format(time.RFC3339)})
		}
		if b.Remedy != "" {
			rows = append(rows, []string{"remedy", b.Remedy})
		}
		if b.Accepted {
			rows = append(rows, []string{"accepted", "a member passes this block at its next attempt"})
		} else if b.Loss != "" {
			resume := fmt.Sprintf("`margay processor resume %s --shard %d --accept-loss` ", human.Pasted(doc.State), s.Shard)
			rows = append(rows, []string{"to pass", resume + b.Loss})
		}
		if err := errors.Join(a.Line(""), a.Table(nil, rows)); err != nil {
			return err
		}
	}
	return nil
}
