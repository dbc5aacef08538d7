// SPDX-License-Identifier: Apache-2.0

package files

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/controlplane/catalog"
	"margay.dev/storage/vfs"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/replay"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

type replayFlags struct {
	after, into, offsets, config string
	logs                         []string
	dryRun                       bool
}

func (a *app) logReplayCommand() *cobra.Command {
	var f replayFlags
	cmd := &cobra.Command{
		Use:   "replay DIR...",
		Short: "Publish records from an old primary's or a standby's files",
		Long: `Read records from the data directories of a stopped node or cluster, or from a standby's directory,
and publish them to the context's site. The directories are only read. The context needs an
operator's key. For a cluster, give every broker's directory: each shard's newest replica is used.

--after replays the writes that a promotion has lost. Without it, --log replays a whole log, such as a
deleted one, into a log that you have created, or with --offsets the records that a repair has deleted.

Records get new offsets, and keep their keys, values, headers, timestamps and priorities. They become due
and expire at their original times. A queue gets no message that its groups had settled. A cache gets each
key's newest value or deletion, unless the site has changed that key since. Dedup ids are kept, except in
a cache or a stream with --keep newest. If such a log is not the source itself, its versions first skip
past the source's, so that no stale compare-and-set succeeds.

The command can be repeated, and resumes, except in a stream or queue that has added shards. If some records
could not be replayed, it says why and exits with code 4.`,
		Example: `  margay log replay old-data --after promotion.json --context b.yaml --dry-run
  margay log replay standby --log orders
  margay log replay standby --log orders --offsets 0/100-199`,
		Args:        cobra.MinimumNArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, dirs []string) error {
			t, err := a.Conn.Target()
			if err != nil {
				return err
			}
			o, err := f.options(cmd.Flags().Changed, t)
			if err != nil {
				return err
			}
			o.FS, o.Dirs = vfs.OS(), dirs
			if f.config != "" { // by itself, the environment may be that of another site
				if o.Store, err = a.openStore(cmd, f.config); err != nil {
					return err
				}
			}
			if closer, ok := o.Store.(io.Closer); ok {
				defer closer.Close() //nolint:errcheck // only idle connections
			}
			return a.replay(cmd.Context(), t, o, a.Conn.DeliveryOptions(cmd, true))
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&f.after, "after", "", "the new site's promotion.json; replay only what that promotion lacks")
	flags.StringArrayVar(&f.logs, "log", nil, "replay only this log, by its name or id; may be repeated")
	flags.StringVar(&f.into, "into", "", "with one --log, the log that gets the records (default: that of the same name)")
	flags.StringVar(&f.offsets, "offsets", "", "with one --log, replay only what a repair has deleted within SHARD/FIRST-LAST")
	flags.StringVar(&f.config, "config", "", "the directories' configuration file (YAML), for tier.url and its credentials")
	flags.BoolVar(&f.dryRun, "dry-run", false, "count the records, and publish none")
	return cmd
}

func (f *replayFlags) options(given func(flag string) bool, t *connect.Target) (o replay.Options, err error) {
	ofOneLog := given("into") || given("offsets")
	switch {
	case !given("after") && len(f.logs) == 0:
		return o, exit.Misuse("give --after or --log")
	case ofOneLog && (given("after") || len(f.logs) != 1):
		return o, exit.Misuse("--into and --offsets need exactly one --log, and cannot be used with --after")
	}
	o.DryRun = f.dryRun
	for _, name := range f.logs {
		if _, notID := batch.ParseLogID(name); notID != nil {
			if name, err = storedName(t, name); err != nil {
				return o, err
			}
		}
		o.Logs = append(o.Logs, name)
	}
	if given("into") {
		if o.Into, err = storedName(t, f.into); err != nil {
			return o, err
		}
	}
	if given("offsets") {
		if o.Offsets, err = parseOffsets(f.offsets); err != nil {
			return o, err
		}
	}
	if given("after") {
		if o.After, err = promote.ReadReportFile(vfs.OS(), f.after); err != nil {
			return o, exit.Misuse("--after: %w", err)
		}
	}
	return o, nil
}

// storedName returns the full name under which a catalog has a log.
func storedName(t *connect.Target, name string) (string, error) {
	tenant, namespace, name, err := t.FullName(name)
	return control.FullName(tenant, namespace, name), err
}

// parseOffsets takes an inclusive range, as `log verify` prints a gap.
func parseOffsets(text string) (*replay.Offsets, error) {
	shardText, rest, _ := strings.Cut(text, "/")
	firstText, lastText, _ := strings.Cut(rest, "-")
	shard, badShard := strconv.ParseUint(shardText, 10, 32)
	first, badFirst := strconv.ParseUint(firstText, 10, 63)
	last, badLast := strconv.ParseUint(lastText, 10, 63)
	if errors.Join(badShard, badFirst, badLast) != nil || last < first {
		return nil, exit.Misuse("--offsets %q: want SHARD/FIRST-LAST, such as 0/100-199", text)
	}
	return &replay.Offsets{Shard: uint32(shard), From: first, To: last + 1}, nil
}

func (a *app) replay(ctx context.Context, t *connect.Target, o replay.Options, options []client.Option) error {
	rest, err := a.Conn.REST(t)
	if err != nil {
		return err
	}
	defer rest.Close()
	c, err := a.Conn.Connect(ctx, t, options...)
	if err != nil {
		return err
	}
	defer c.Close()
	if o.After != nil && o.After.Drill {
		a.Warn("the report is a drill's, so it fits only that drill")
	}
	results, err := replay.Run(ctx, replay.Target{Client: c, REST: rest}, o)
	if results == nil {
		return replayRefusal(err)
	}
	if err := a.printReplay(results, o.DryRun); err != nil {
		return err
	}
	if err != nil {
		return &exit.Error{Err: err, Code: exit.Unknown, Data: "some records may have been published", Do: "repeat the command"}
	}
	incomplete := 0
	for _, r := range results {
		for _, p := range r.Problems {
			a.Warn("%s: %s", r.Log, p)
		}
		incomplete += min(len(r.Problems), 1)
	}
	if incomplete == 0 {
		return nil
	}
	return &exit.Error{
		Err: fmt.Errorf("the replay of %s is incomplete", human.Count(incomplete, "log")), Code: exit.Refused,
		Data: "the counts show what was published; the directories are unchanged", Do: "correct what is listed above, and repeat the command",
	}
}

func replayRefusal(err error) error {
	f := &exit.Error{Err: err, Data: "nothing was published"}
	switch {
	case errors.Is(err, replay.ErrNoLog):
		f.Code, f.Do = exit.NotThere, "check --log; the log that gets the records must exist, so create it first"
	case errors.Is(err, fs.ErrNotExist):
		f.Code, f.Do = exit.NotThere, "give the directories that were the --data of the nodes or of the standby"
	case errors.Is(err, catalog.ErrLocked):
		f.Code, f.Do = exit.Refused, "stop the node that serves the directory"
	case errors.Is(err, replay.ErrMismatch):
		f.Code = exit.Refused
	}
	return f
}

func (a *app) printReplay(results []replay.Result, dryRun bool) (err error) {
	if a.Format() == output.Text && len(results) == 0 {
		return a.Line("no records to replay")
	}
	for _, r := range results {
		err = errors.Join(err, a.PrintOutcome(r, fmt.Sprint(r.Log, "\t", r.Stored), describeReplay(&r, dryRun)))
	}
	return errors.Join(err, a.Flush())
}

func describeReplay(r *replay.Result, dryRun bool) string {
	verb := "published"
	if dryRun {
		verb = "would publish"
	}
	text := fmt.Sprintf("%s: %s %s", r.Log, verb, human.Count(int(r.Stored), "record"))
	if r.Into != "" && r.Into != r.Log {
		text += " to " + r.Into
	}
	var skipped []string
	for _, reason := range []struct {
		count uint64
		text  string
	}{
		{r.Present, "already there"},
		{r.Changed, "whose key has changed since"},
		{r.Settled, "settled"},
		{r.Expired, "expired"},
		{r.Ticks, "of a schedule"},
	} {
		if reason.count > 0 {
			skipped = append(skipped, fmt.Sprint(reason.count, " ", reason.text))
		}
	}
	if len(skipped) > 0 {
		text += "; skipped " + strings.Join(skipped, ", ")
	}
	return text
}
