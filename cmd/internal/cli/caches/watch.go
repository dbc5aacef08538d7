// SPDX-License-Identifier: Apache-2.0

package caches

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

type watchFlags struct {
	records.SelectFlags
	snapshot bool
	from     string
	conflate bool
	count    uint64
}

func (a *app) watchCommand() *cobra.Command {
	var f watchFlags
	cmd := &cobra.Command{
		Use:   "watch CACHE",
		Short: "Print changes to a cache's keys as they happen",
		Long: `Print every change to the selected keys, in order for each key, until interrupted or until --count
is reached.

--snapshot first prints each current value as a put, then "snapshot complete", then every later
change, with no gap. --from resumes after a version that 'margay get' shows. A version needs a
single --key or a cache with one shard.

A slow reader catches up from the log. With --conflate, it receives only each key's newest change,
with a count of the changes that it covers. If changes are no longer retained, the command prints
"reset" and a new snapshot, which replaces all earlier state.

Text output shows the kind of change, the version, the key and the value. Raw output is the value
and a newline, or an empty line for a removed key. JSON output is one object per change. If the
broker restarts, the command resumes and reports it on standard error.`,
		Example: `  margay watch flags --prefix checkout/ --snapshot
  margay watch sessions --key user/1 --from 12 --output json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetCache),
		RunE: func(cmd *cobra.Command, args []string) error {
			if f.count == 0 && cmd.Flags().Changed("count") {
				return exit.Misuse("--count 0: want at least one change")
			}
			options, err := f.options(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			return a.watch(cmd.Context(), args[0], &f, options)
		},
	}
	f.Define(cmd, true)
	flags := cmd.Flags()
	flags.BoolVar(&f.snapshot, "snapshot", false, "print the current values first")
	flags.StringVar(&f.from, "from", "", "resume after this version, or at a position that a program saved")
	flags.BoolVar(&f.conflate, "conflate", false, "if the reader falls behind, print only each key's newest change")
	flags.Uint64Var(&f.count, "count", 0, "stop after this many changes, including those of the snapshot")
	return cmd
}

func (f *watchFlags) options(given func(flag string) bool) ([]client.WatchOption, error) {
	selectors, err := f.Selectors(given)
	if err != nil {
		return nil, err
	}
	var options []client.WatchOption
	for _, s := range selectors {
		options = append(options, s)
	}
	if f.snapshot && given("from") {
		return nil, exit.Misuse("--snapshot and --from cannot be used together")
	}
	if f.snapshot {
		options = append(options, client.WithSnapshot())
	}
	if given("from") {
		if version, err := strconv.ParseUint(f.from, 10, 64); err == nil {
			options = append(options, client.FromVersion(version))
		} else {
			options = append(options, client.FromPosition(f.from))
		}
	}
	if f.conflate {
		options = append(options, client.Conflate())
	}
	return options, nil
}

func (a *app) watch(ctx context.Context, cache string, f *watchFlags, options []client.WatchOption) error {
	a.Conn.SkipUnavailable(cache)
	k, err := a.openCache(ctx, cache)
	if err != nil {
		return err
	}
	defer k.c.Close()
	setup, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if _, err := strconv.ParseUint(f.from, 10, 64); err == nil && f.Key == "" {
		if info, err := k.c.Info(setup, k.full); err == nil && info.Shards > 1 {
			return exit.Misuse("--from %s: each of the %d shards has its own versions; choose one key with --key", f.from, info.Shards)
		}
	}
	stop := connect.NameUnavailable(setup, k.c, k.full)
	w, err := k.Watch(setup, append(options, client.OnStatus(a.records.ReportStatus(k.full, " after the last change")))...)
	stop()
	if err != nil {
		return k.about(err)
	}
	defer w.Close()
	var n uint64
	for ch, err := range w.Changes(ctx) {
		if err != nil {
			if ctx.Err() != nil {
				return nil // interrupting a watch is how it ends
			}
			return k.about(err)
		}
		if err := a.printChange(k, &ch); err != nil {
			return err
		}
		if ch.Kind == client.SnapshotComplete || ch.Kind == client.Reset {
			continue
		}
		if n++; n == f.count {
			return nil
		}
	}
	return nil
}

// changeView is a change in JSON: what happened, and to what.
type changeView struct {
	Change  string `json:"change"`
	Skipped int    `json:"skipped,omitempty"`
	*records.KeyView
}

func (a *app) printChange(k *keyed, ch *client.Change) error {
	mark := ch.Kind == client.SnapshotComplete || ch.Kind == client.Reset
	switch a.Format() {
	case output.JSON:
		v := changeView{Change: strings.ReplaceAll(ch.Kind.String(), " ", "_"), Skipped: ch.Skipped}
		if !mark {
			e := a.records.ViewDecodedKey(&ch.Entry, ch.Kind == client.Put)
			v.KeyView = &e
		}
		return a.JSON(v)
	case output.Raw:
		if !mark {
			return a.Raw(a.records.RawEntry(&ch.Entry))
		}
		if err := a.Flush(); err != nil { // keep it after the earlier output
			return err
		}
		if ch.Kind == client.Reset {
			a.Warn("%s: changes are missing; a new snapshot follows", k.full)
		}
		return nil
	case output.Text: // handled below
	}
	return a.Line("%s", a.textChange(ch))
}

func (a *app) textChange(ch *client.Change) string {
	skipped := ""
	if ch.Skipped > 0 {
		skipped = "\t" + a.Dim(fmt.Sprintf("(%d skipped)", ch.Skipped))
	}
	switch ch.Kind {
	case client.Put:
		return "put\t" + a.records.TextEntry(&ch.Entry) + skipped
	case client.Deleted, client.Expired:
		return ch.Kind.String() + "\t" + a.Dim(strconv.FormatUint(ch.Entry.Version, 10)) + "\t" + a.Bold(a.records.TextKey(&ch.Entry)) + skipped
	case client.SnapshotComplete, client.Reset: // below
	}
	return a.Dim(ch.Kind.String())
}
