// SPDX-License-Identifier: Apache-2.0

package streams

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

type subFlags struct {
	from  string
	end   bool
	shard uint32
	count uint64

	durable  string
	skipLost bool

	keys, prefixes, patterns []string
}

func (a *app) subCommand() *cobra.Command {
	var f subFlags
	cmd := &cobra.Command{
		Use:   "sub STREAM",
		Short: "Print a stream's records, live or from an earlier position",
		Long: `Print a stream's records as they arrive, until interrupted or until --end or --count is reached.

--from accepts earliest, latest, an offset (with --shard if the stream has several), a time such as
'2026-01-31 12:00', or a time relative to now such as -15m. The default is latest, or earliest with
--end or --durable.

--key, --prefix and --pattern filter by key on the broker. They may be repeated and combined; a
record that matches any of them is printed once. In a pattern, "/" separates levels, "+" matches one
level, and a final "#" matches all remaining levels.

--durable stores the position in the cluster under a name. The next reader with that name resumes
there, so --from applies only to a new name, which cannot start in the future. A name has one reader
at a time, and a new reader replaces the old one. After a crash, the last records may be printed
again.

With --durable, a record counts as read once it is written to standard output. If that is a pipe and
its reader dies, the next run skips the records that the pipe or the reader had buffered. To process
every record in a script, use 'margay work', which acknowledges a record after its command succeeds.

Text output shows SHARD/OFFSET, the key and the value. Raw output is the value and a newline. JSON
output is one object per record. If the broker restarts, the command resumes after the last printed
record and reports it on standard error.

The command fails if retention or a trim has deleted the next records to print. With --skip-lost, it
reports a gap on standard error and continues. To move a durable name past the deleted records once,
run 'margay stream cursor-skip-lost'.`,
		Example: `  margay sub orders --from earliest --end --output raw
  margay sub orders --from -15m --output json
  margay sub orders --from earliest --decode
  margay sub devices --pattern 'device/+/telemetry'
  margay sub orders --durable reports --end`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.Conn.CompleteStreams,
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.count == 0 && cmd.Flags().Changed("count") {
				return exit.Misuse("--count 0: want at least one record")
			}
			if cmd.Flags().Changed("durable") && !control.ValidName(f.durable) {
				return exit.Misuse("--durable %q: want %s", f.durable, control.NameRule)
			}
			if err := refuseProcessorCursor(f.durable); err != nil {
				return err
			}
			return a.sub(cmd.Context(), args[0], &f, cmd.Flags().Changed("shard"))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "where to start: earliest, latest, OFFSET or TIME")
	flags.BoolVar(&f.end, "end", false, "stop at the current end of the stream")
	flags.Uint32Var(&f.shard, "shard", 0, "read this shard only")
	flags.Uint64Var(&f.count, "count", 0, "stop after this many records")
	flags.StringVar(&f.durable, "durable", "", "store the position under this name, and resume from it")
	flags.BoolVar(&f.skipLost, "skip-lost", false, "if the next records were deleted, report a gap and continue instead of failing")
	flags.StringArrayVar(&f.keys, "key", nil, "only records of this key; may be repeated")
	flags.StringArrayVar(&f.prefixes, "prefix", nil, "only records whose key begins with this; may be repeated")
	flags.StringArrayVar(&f.patterns, "pattern", nil, "only records whose key matches this topic pattern; may be repeated")
	command.Complete(cmd, "from", "earliest", "latest")
	return cmd
}

func (a *app) sub(ctx context.Context, stream string, f *subFlags, oneShard bool) error {
	if f.from == "" {
		f.from = "latest"
		// From the latest record, --end would read nothing, and a new name would skip what is stored.
		if f.end || f.durable != "" {
			f.from = "earliest"
		}
	}
	start, err := a.ParseStart(f.from)
	if err != nil {
		return exit.Misuse("--from: %w", err)
	}
	// A reader that keeps running must not start without a shard, because it would never read it.
	mayLeaveOut := f.end && f.durable == ""
	if mayLeaveOut {
		a.Conn.ReportUnavailable(stream)
	} else {
		a.Conn.SkipUnavailable(stream)
	}
	c, full, name, err := a.Conn.ConnectTo(ctx, stream)
	if err != nil {
		return err
	}
	defer c.Close()

	setup, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	info, err := c.Info(setup, full)
	if err != nil {
		return connect.AboutStream(err, name)
	}
	if f.durable != "" && (info.Keep == wire.KeepNewest || info.Keep == wire.KeepUnsettled) {
		f.skipLost = true // caches and queues delete records in normal use
	}
	options, err := f.options(start, oneShard, info.Shards)
	if err != nil {
		return err
	}
	options = append(options, client.OnStatus(a.records.ReportStatus(full, " after the last record")))
	stop := func() {}
	switch {
	case oneShard || info.Shards == 1:
	case mayLeaveOut:
		options = append(options, connect.ServedShards(setup, c, full, info.Shards)...)
	default:
		stop = connect.NameUnavailable(setup, c, full)
	}
	sub, err := c.Subscribe(setup, full, options...)
	stop()
	if err != nil {
		return subFailure(err, name)
	}
	defer sub.Close()
	if f.durable == "" {
		return a.printRecords(ctx, sub, name, f.count, func() error { return nil })
	}
	if sub.Resumed() {
		a.Note("%s: resuming durable subscription %s", full, f.durable)
	} else {
		a.Note("%s: created durable subscription %s", full, f.durable)
	}
	// Write the output before marking it as read.
	if err := a.printRecords(ctx, sub, name, f.count, a.Flush); err != nil || ctx.Err() != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if err := sub.Commit(ctx); err != nil {
		return subFailure(err, name)
	}
	return nil
}

// options returns the subscription's options.
func (f *subFlags) options(start control.Start, oneShard bool, shards int) ([]client.SubscribeOption, error) {
	var options []client.SubscribeOption
	if f.skipLost {
		options = append(options, client.SkipLost())
	}
	for _, filter := range []struct {
		values []string
		option func(...string) client.SubscribeOption
	}{{f.keys, client.KeyExact}, {f.prefixes, client.KeyPrefix}, {f.patterns, client.Keys}} {
		if len(filter.values) > 0 {
			options = append(options, filter.option(filter.values...))
		}
	}
	if oneShard {
		if int64(f.shard) >= int64(shards) {
			return nil, connect.NoShard(f.shard, shards)
		}
		options = append(options, client.Shards(f.shard))
	}
	if f.end {
		options = append(options, client.UntilMark())
	}
	if f.durable != "" {
		options = append(options, client.Durable(f.durable))
	}
	switch start.Kind {
	case control.StartEarliest:
		options = append(options, client.FromEarliest())
	case control.StartLatest:
		options = append(options, client.FromLatest())
	case control.StartAtTime:
		options = append(options, client.FromTime(start.Time))
	case control.StartAtOffset:
		if !oneShard && shards > 1 {
			return nil, exit.Misuse("--from %d: each of the %d shards has its own offsets; choose one with --shard", start.Offset, shards)
		}
		options = append(options, client.FromOffset(f.shard, start.Offset))
		if !oneShard { // the offset would otherwise choose the shard
			options = append(options, client.WithAddedShards())
		}
	}
	return options, nil
}

// printRecords prints records as they arrive, and calls after following each one.
func (a *app) printRecords(ctx context.Context, sub *client.Subscription, name string, most uint64, after func() error) error {
	var n uint64
	for rec, err := range sub.Records(ctx) {
		if err != nil {
			if ctx.Err() != nil {
				break // interrupting a tail is how it ends
			}
			return subFailure(err, name)
		}
		if err := a.records.PrintRecord(&rec); err != nil {
			return err
		}
		if err := after(); err != nil {
			return err
		}
		if n++; n == most {
			return nil
		}
	}
	for shard, g := range sub.PendingGaps() {
		if err := a.records.ReportGap(shard, g); err != nil {
			return err
		}
	}
	return nil
}

func subFailure(err error, name string) error {
	e := client.AsError(err)
	if e == nil || e.Code != code.OutOfRange {
		return connect.AboutStream(err, name)
	}
	remedy := "add --skip-lost to continue after deleted records"
	if latest, ok := e.Details.Get(code.DetailLatest); ok {
		earliest, _ := e.Details.Get(code.DetailEarliest)
		remedy = fmt.Sprintf("the earliest retained offset is %d; the next record will be at %d; %s", earliest, latest, remedy)
	}
	return &exit.Error{Err: fmt.Errorf("stream %s: %w", name, err), Do: remedy}
}
