// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) streamCursorsCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cursors NAME",
		Short: "List a stream's durable subscriptions and their positions",
		Long: `List a stream's cursors. For each durable subscription and shard, show the next offset to read, the
number of unread records, and whether a reader is attached. A cursor that has been unused for 30
days is deleted only if its shard has no place for a new one. A cursor margay-processor.NAME is a copy
of a processor's position; see 'margay processor list'.`,
		Example: `  margay stream cursors orders
  margay stream cursors shop/orders --output json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Conn.ReportUnavailable(args[0])
			return a.withCursors(cmd.Context(), args[0], a.listCursors)
		},
	}
}

func (a *app) streamCursorDeleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cursor-delete NAME CURSOR",
		Short: "Delete a durable subscription and stop its reader",
		Example: `  margay stream cursor-delete orders reports
  margay stream cursor-delete shop/orders reports`,
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withCursors(cmd.Context(), args[0], func(ctx context.Context, c *client.Client, full string) error {
				return a.deleteCursor(ctx, c, full, args[1])
			})
		},
	}
	return a.Irreversible(cmd, func(args []string) string {
		if isProcessorCursor(args[1]) {
			return "deletes " + args[1] + ", which only shows a processor's lag, and does not move the processor"
		}
		return "deletes the position of the subscription " + args[1]
	})
}

func isProcessorCursor(name string) bool {
	return strings.HasPrefix(name, control.ProcessorCursorPrefix)
}

// refuseProcessorCursor fails if a command would move the copy of a processor's position.
func refuseProcessorCursor(name string) error {
	if !isProcessorCursor(name) {
		return nil
	}
	return &exit.Error{
		Err: fmt.Errorf("cursor %s is only a copy of a processor's position, and moving it would not move the processor", name), Code: exit.Usage,
		Data: "nothing was changed", Do: "to move a processor, see `margay processor resume --help` and `margay processor reset --help`",
	}
}

func (a *app) streamCursorSkipLostCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cursor-skip-lost NAME CURSOR",
		Short: "Move a durable subscription past the records that were deleted before it read them",
		Long: `Move a durable subscription to the earliest record in each shard where retention or a trim has passed
its cursor. Its reader fails with out_of_range until then. The other shards' cursors stay, and no
record that still exists is skipped. If a cursor moves, a reader that has the name stops.`,
		Example: `  margay stream cursor-skip-lost orders reports
  margay stream cursor-skip-lost shop/orders reports --output json`,
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := refuseProcessorCursor(args[1]); err != nil {
				return err
			}
			return a.withCursors(cmd.Context(), args[0], func(ctx context.Context, c *client.Client, full string) error {
				return a.skipLost(ctx, c, full, args[1])
			})
		},
	}
}

// withCursors connects to the brokers of an existing stream.
func (a *app) withCursors(ctx context.Context, stream string, do func(ctx context.Context, c *client.Client, full string) error) error {
	c, full, name, err := a.Conn.ConnectTo(ctx, stream)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if _, err := c.Info(ctx, full); err != nil {
		return connect.AboutStream(err, name)
	}
	return do(ctx, c, full)
}

// cursorView is a cursor in JSON.
type cursorView struct {
	Name       string    `json:"name"`
	Shard      uint32    `json:"shard"`
	Offset     uint64    `json:"offset"` // offset of the next record to read
	Generation uint64    `json:"generation"`
	Behind     uint64    `json:"behind"`         // records that it has not read
	Lost       uint64    `json:"lost,omitempty"` // records that were deleted before it read them
	Held       bool      `json:"held"`
	Updated    time.Time `json:"updated"`
}

func (a *app) listCursors(ctx context.Context, c *client.Client, full string) error {
	all, err := client.Internal.CursorsWithLag(ctx, c, full)
	if err != nil {
		return fmt.Errorf("cursors of %s: %w", full, err)
	}
	list := a.NewListing()
	for _, x := range all {
		v := cursorView{x.Name, x.Shard, x.Offset, x.Generation, x.Lag, x.Lost, x.Held, x.Updated.UTC()}
		if x.Lost > 0 {
			a.Warn("%s has lost up to %s of shard %d to retention or a trim", x.Name, human.Count(int(x.Lost), "record"), x.Shard)
		}
		held := "-"
		if v.Held {
			held = "open"
		}
		updated := x.Updated.Local().Format(time.DateTime)
		if x.Updated.IsZero() { // the shard was added since
			updated = "-"
		}
		row := []string{v.Name, fmt.Sprint(v.Shard), human.Digits(v.Offset), human.Digits(v.Behind), held, updated}
		if err := list.Add(v, v.Name, row); err != nil {
			return err
		}
	}
	if list.IsEmptyTable() {
		a.Note("%s has no durable subscriptions; create one with `margay sub STREAM --durable NAME`", full)
	}
	return list.End("CURSOR", "SHARD", "OFFSET", "BEHIND", "HELD", "UPDATED")
}

func aboutCursor(err error, full, cursor string) error {
	f := &exit.Error{Err: fmt.Errorf("cursor %s of %s: %w", cursor, full, err)}
	if errors.Is(err, code.NotFound) {
		f.Do = "list the cursors with `margay stream cursors`"
	}
	return f
}

// skippedView is a cursor's move in JSON.
type skippedView struct {
	Shard uint32 `json:"shard"`
	From  uint64 `json:"from"`
	To    uint64 `json:"to"` // offset of the next record to read
}

func (a *app) skipLost(ctx context.Context, c *client.Client, full, cursor string) error {
	skipped, err := c.SkipLostRecords(ctx, full, cursor)
	if err != nil {
		return aboutCursor(err, full, cursor)
	}
	if len(skipped) == 0 {
		a.Note("cursor %s of %s is not before the earliest record in any shard; nothing was changed", cursor, full)
	}
	for _, s := range skipped {
		text := fmt.Sprintf("cursor %s of %s moved from offset %d to %d in shard %d", a.Bold(cursor), full, s.From, s.To, s.Shard)
		if err := a.PrintOutcome(skippedView(s), fmt.Sprintf("%d/%d", s.Shard, s.To), text); err != nil {
			return err
		}
	}
	return nil
}

func (a *app) deleteCursor(ctx context.Context, c *client.Client, full, cursor string) error {
	if err := c.DeleteCursor(ctx, full, cursor); err != nil {
		return aboutCursor(err, full, cursor)
	}
	if isProcessorCursor(cursor) {
		a.Warn("the processor has not moved, and writes this cursor again while it runs; see `margay processor reset --help`")
	}
	text := fmt.Sprintf("cursor %s of %s was deleted", a.Bold(cursor), full)
	return a.PrintOutcome(map[string]string{"stream": full, "deleted": cursor}, cursor, text)
}
