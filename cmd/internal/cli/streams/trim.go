// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type trimFlags struct {
	before   string
	shard    uint32
	oneShard bool
}

func (a *app) trimCommand() *cobra.Command {
	var f trimFlags
	cmd := &cobra.Command{
		Use:   "trim STREAM --before OFFSET|TIME",
		Short: "Permanently delete a stream's oldest records",
		Long: `Delete a stream's records before a position: an offset (with --shard if the stream has several), a
time such as '2026-01-31 12:00', a time relative to now such as -7d, or latest to delete all
records. This cannot be undone. Repeating a trim to the same position has no effect.

Offsets are never reused, even if no record is left. Disk space is freed in whole segments.

Text output shows each shard's new first offset. Raw output is only the offset. JSON output is one
object per shard.`,
		Example: `  margay trim orders --before -7d
  margay trim orders --before 120000 --shard 2`,
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			f.oneShard = cmd.Flags().Changed("shard")
			return a.trim(cmd.Context(), args[0], &f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.before, "before", "", "the first record to keep: OFFSET, TIME or latest")
	flags.Uint32Var(&f.shard, "shard", 0, "trim this shard only")
	command.Complete(cmd, "before", "latest")
	return a.Irreversible(cmd, func(args []string) string {
		if f.before == "" { // the command refuses that
			return ""
		}
		return "deletes the records of " + args[0] + " before " + f.before
	})
}

// trimmedView is a trimmed shard in JSON.
type trimmedView struct {
	Stream   string `json:"stream"`
	Shard    uint32 `json:"shard"`
	Earliest uint64 `json:"earliest"`
}

func (a *app) trim(ctx context.Context, stream string, f *trimFlags) error {
	if f.before == "" {
		return exit.Misuse("--before is missing: name the first record to keep")
	}
	start, err := a.ParseStart(f.before)
	if err != nil || start.Kind == control.StartEarliest {
		if err == nil {
			err = errors.New("there are no records before the earliest one")
		}
		return exit.Misuse("--before: %w", err)
	}
	if f.oneShard {
		a.Conn.SkipUnavailable(stream)
	} else {
		a.Conn.ReportUnavailable(stream)
	}
	c, full, name, err := a.Conn.ConnectTo(ctx, stream)
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	point, err := f.point(ctx, c, full, start)
	if err != nil {
		return aboutTrim(err, name)
	}
	done, err := c.Trim(ctx, full, point)
	if e := a.printTrimmed(full, done); e != nil {
		return e
	}
	if err != nil {
		return aboutTrim(err, name)
	}
	return nil
}

// point returns the trim that the flags request.
func (f *trimFlags) point(ctx context.Context, c *client.Client, stream string, start control.Start) (none client.TrimPoint, _ error) {
	var one []uint32
	if f.oneShard {
		one = []uint32{f.shard}
	}
	if start.Kind == control.StartAtTime {
		return client.TrimBeforeTime(start.Time, one...), nil
	}
	info, err := c.Info(ctx, stream)
	switch {
	case err != nil:
		return none, err
	case f.oneShard && int64(f.shard) >= int64(info.Shards):
		return none, connect.NoShard(f.shard, info.Shards)
	case start.Kind == control.StartAtOffset && info.Shards > 1 && !f.oneShard:
		return none, exit.Misuse("--before %d: each of the stream's %d shards has its own offsets; choose one with --shard", start.Offset, info.Shards)
	case start.Kind == control.StartAtOffset:
		return client.TrimBeforeOffset(f.shard, start.Offset), nil
	}
	shards, err := c.Offsets(ctx, stream)
	if err != nil {
		return none, err
	}
	ends := map[uint32]uint64{}
	for _, s := range shards {
		if !f.oneShard || s.Shard == f.shard {
			ends[s.Shard] = s.Latest
		}
	}
	if len(ends) == 0 {
		return none, code.New(code.Unavailable, "shard %d is not served", f.shard)
	}
	return client.TrimBeforeOffsets(ends), nil
}

func (a *app) printTrimmed(stream string, done []client.Trimmed) error {
	for _, d := range done {
		text := fmt.Sprintf("shard %d begins at offset %d", d.Shard, d.Earliest)
		if err := a.PrintOutcome(trimmedView{stream, d.Shard, d.Earliest}, human.Digits(d.Earliest), text); err != nil {
			return err
		}
	}
	return nil
}

// aboutTrim adds the stream's name to an error, and the remedy for an offset out of range.
func aboutTrim(err error, name string) error {
	if own, ok := errors.AsType[*exit.Error](err); ok {
		return own
	}
	if errors.Is(err, code.OutOfRange) {
		return &exit.Error{
			Err: fmt.Errorf("stream %s: %w", name, err), Data: "nothing was trimmed",
			Do: "`margay stream info " + name + "` shows the valid offsets; --before latest deletes all records",
		}
	}
	return connect.AboutStream(err, name)
}
