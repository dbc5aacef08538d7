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
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func (a *app) pubCommand() *cobra.Command {
	var f publish.Flags
	cmd := &cobra.Command{
		Use:   "pub STREAM [VALUE]",
		Short: "Publish a record, or a record for each line of standard input",
		Long: `Publish VALUE as one record. Without VALUE, publish all of standard input as one record, or with
--lines, each line as a record.

By default lines end at \n only, all other bytes are kept, and an empty line is an empty value. For
a file saved by an editor or on Windows, use --text. --key-from json: and --schema imply --text unless
you give --raw.

If a line fails, the command stops with a non-zero exit code and reports which lines were stored,
which were not, and which are unknown. JSON output has one object per acknowledged record, with its
line number.`,
		Example: `  margay pub orders '{"id":42}' --key 42
  margay pub orders '{"id":42,"paid":true}' --key 42 --if-version 7
  margay pub orders --lines --key-from json:/id < orders.jsonl
  margay pub orders '{"id":42}' --schema orders-value`,
		Args:              cobra.RangeArgs(1, 2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.pub(cmd, args, &f)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.Key, "key", "", "record key; selects the shard, and records with the same key stay in order")
	flags.StringArrayVar(&f.Headers, "header", nil, "header of the record as NAME=VALUE; may be repeated")
	flags.BoolVar(&f.Lines, "lines", false, "publish each line of standard input")
	flags.StringVar(&f.KeyFrom, "key-from", "", "take each key from its value: re:REGEXP (first group or whole match) or json:/POINTER")
	flags.StringVar(&f.Ack, "ack", "", "acknowledgement level: none, leader or quorum (default: the stream's setting)")
	flags.Var(&f.Delay, "delay", "delay before the record is delivered to consumer groups")
	flags.Var(&f.TTL, "ttl", "time to live; 0s means no expiry (default: that of a cache, otherwise none)")
	flags.StringVar(&f.ShardKey, "shard-key", "", "select the shard by this value instead of the key; not stored")
	flags.StringVar(&f.DedupID, "dedup-id", "", "deduplication id: repeats within the stream's dedup window are stored only once")
	flags.Var(&f.IfVersion, "if-version", "publish only if the key has this version (its newest offset plus one; 0 if it has no record)"+publish.GenerationHelp)
	f.Input.DefineForRecords(cmd)
	command.Complete(cmd, "ack", "none", "leader", "quorum")
	return cmd
}

func (a *app) pub(cmd *cobra.Command, args []string, f *publish.Flags) error {
	recipe, err := a.source.NewRecipe(f, cmd.Flags().Changed)
	if err != nil {
		return err
	}
	ack, err := ackLevel(f.Ack)
	if err != nil {
		return err
	}
	if err := f.OneSource(args, a.Streams.InTerminal); err != nil {
		return err
	}
	options := append(a.Conn.DeliveryOptions(cmd, f.Lines), client.WithAck(ack))
	c, full, name, err := a.Conn.ConnectTo(cmd.Context(), args[0], options...)
	if err != nil {
		return err
	}
	defer c.Close()
	p := c.Publisher(full)
	if f.Lines {
		return a.source.PublishLines(cmd.Context(), f, recipe, &publish.LineWriter{
			Preset: control.PresetStream, Name: name, Acked: a.printAck,
			Send: func(ctx context.Context, rec client.Record) func(context.Context) (client.Ack, error) {
				return p.PublishAsync(ctx, rec).Wait
			},
		})
	}
	value, err := a.source.OneValue(args)
	if err != nil {
		return err
	}
	return a.pubOne(cmd.Context(), p, recipe, value, name)
}

func ackLevel(s string) (client.AckLevel, error) {
	switch s {
	case "":
		return client.AckDefault, nil
	case control.AckNone:
		return client.AckNone, nil
	case control.AckLeader:
		return client.AckLeader, nil
	case control.AckQuorum:
		return client.AckQuorum, nil
	}
	return 0, exit.Misuse("--ack %q: want none, leader or quorum", s)
}

func (a *app) pubOne(ctx context.Context, p *client.Publisher, r *publish.Recipe, value []byte, name string) error {
	rec, err := r.Record(value)
	if err != nil {
		return err
	}
	ack, err := p.Publish(ctx, rec)
	if err != nil {
		return lostCompare(connect.AboutStream(err, name))
	}
	if a.Format() == output.Text {
		return a.Line("%s shard %d offset %d%s", a.Bold(name), ack.Shard, ack.Offset, a.Dim(publish.ReachedByAck(ack)))
	}
	return a.printAck(0, ack)
}

// lostCompare adds the key's actual version to a conflict error.
func lostCompare(err error) error {
	version, _, ok := client.CurrentVersion(err)
	f, told := errors.AsType[*exit.Error](err)
	if !ok || !told {
		return err
	}
	f.Details = struct {
		Version uint64 `json:"version"`
	}{version}
	f.Do = fmt.Sprintf("check the record at offset %d, then retry with --if-version %d", version-1, version)
	if version == 0 {
		f.Do = "the key does not exist; to create it, retry with --if-version 0"
	}
	return f
}

func (a *app) printAck(line uint64, ack client.Ack) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(publish.ViewAck(line, ack))
	case output.Raw:
		return a.Line("%d", ack.Offset)
	case output.Text: // handled below
	}
	return nil // a line of text per record would be noise
}
