// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

const isUpperBound = "is an upper bound, because it may include skipped offsets, expired messages, or messages that are yet to be " +
	"compared with a group's filter"

const aboutFigures = `

The brokers measure on request. STATE is current, stale (a shard did not report, so its last known
figures are used), partial (some shards are missing) or unknown. Standard error gives the reason.`

func (a *app) usageCommand() *cobra.Command {
	var order string
	orders := []string{"bytes", "records", "keys", "depth", "rate", "name"}
	cmd := a.measuring(&cobra.Command{
		Use:   "usage [LOG]",
		Short: "Show the size and traffic of logs, largest first",
		Long: `Show the size and traffic of one log, or of all that you may read or manage. SIZE is one replica's
segments. DEPTH is the number of a queue's messages that some group has yet to settle. Rates are per
second, averaged over about 10 s. If a stream is tiered, SIZE is its part on the disk, REMOTE its part
in the store, and BACKLOG the closed segments that await their upload.` + aboutFigures,
		Example: command.Examples("usage", "--prefix acme/prod/ --sort rate", "orders --output json"),
		PreRunE: func(*cobra.Command, []string) error {
			if !slices.Contains(orders, order) {
				return exit.Misuse("--sort %q: want one of %s", order, strings.Join(orders, ", "))
			}
			return nil
		},
	}, func(ctx context.Context, c *control.Client, q control.UsageQuery) error {
		logs, err := measureLogs(ctx, c, q)
		if err != nil {
			return err
		}
		// Sorted here, because the order could change between the server's pages.
		slices.SortStableFunc(logs, func(x, y control.LogSummary) int { return cmp.Compare(y.Usage.Figure(order), x.Usage.Figure(order)) })
		a.warnUnlessExact(logs)
		if len(logs) == 0 {
			a.Note("no logs match")
			return nil
		}
		defer a.noteHidden(logs)
		const columns = "LOG KIND SIZE RECORDS KEYS DEPTH IN/S BYTES-IN/S OUT/S BYTES-OUT/S STATE"
		// Raw output keeps its columns, because scripts count them.
		tiered := slices.ContainsFunc(logs, func(l control.LogSummary) bool { return l.Usage.RemoteBytes != nil })
		if tiered && a.Format() == output.Text {
			return terminal.PrintItems(a.Terminal, logs, columns+" REMOTE BACKLOG", a.tieredUsageRow)
		}
		return terminal.PrintItems(a.Terminal, logs, columns, a.usageRow)
	})
	cmd.Flags().StringVar(&order, "sort", orders[0], "order of the logs: "+strings.Join(orders, ", ")+"; rate is records in")
	command.Complete(cmd, "sort", orders...)
	return cmd
}

// noteHidden reports what the table lacks: the logs' conditions, and the messages that no group receives.
func (a *app) noteHidden(logs []control.LogSummary) {
	if a.Format() == output.JSON {
		return
	}
	for _, l := range logs {
		u := l.Usage
		for _, c := range u.Conditions {
			a.Warn("%s: %s", a.Conn.Shown(l.Log), c.Reason)
		}
		if u.Unmatched > 0 {
			kept := human.Count(int(u.Unmatched), "message")
			if u.UnmatchedIsEstimate {
				kept = "about " + kept
			}
			a.Warn("%s keeps %s that no group's filter selects", a.Conn.Shown(l.Log), kept)
		}
		if u.Dropped > 0 {
			a.Warn("%s has dropped %s that no group's filter selected", a.Conn.Shown(l.Log), human.Count(int(u.Dropped), "message"))
		}
	}
}

func (a *app) usageRow(l control.LogSummary) []any {
	u := l.Usage
	row := []any{a.Conn.Shown(l.Log), l.Preset, a.Size(u.Bytes), human.Figure(u.Records), "", "", human.Unknown, human.Unknown, human.Unknown, human.Unknown, u.State}
	if u.RecordsIsUpperBound && a.Format() == output.Text { // raw output stays a number
		row[3] = "<=" + human.Figure(u.Records)
	}
	switch l.Preset {
	case control.PresetCache:
		row[4] = human.Figure(u.Keys)
	case control.PresetQueue:
		row[5] = human.Figure(u.Depth)
		if u.DepthIsUpperBound && a.Format() == output.Text { // raw output stays a number
			row[5] = "<=" + human.Figure(u.Depth)
		}
	}
	if r := u.Rates; r != nil {
		copy(row[6:], []any{human.Rate(r.RecordsIn), a.Size(new(int64(r.BytesIn))), human.Rate(r.RecordsOut), a.Size(new(int64(r.BytesOut)))})
	}
	return row
}

func (a *app) tieredUsageRow(l control.LogSummary) []any {
	if l.Usage.RemoteBytes == nil {
		return append(a.usageRow(l), "", "")
	}
	return append(a.usageRow(l), a.Size(l.Usage.RemoteBytes), a.Size(l.Usage.BacklogBytes))
}

func (a *app) lagCommand() *cobra.Command {
	return a.measuring(&cobra.Command{
		Use:   "lag [LOG]",
		Short: "Show how far behind groups, durable subscriptions and processors are",
		Long: `Show the lag of the consumers of one log, or of all logs, largest first. A subscription's lag is the
number of retained records after its last commit. A group's is the number of messages that are ready,
in flight or delayed. If any are delayed, text output adds READY and DELAYED. For single shards, see
'margay stream cursors' and 'margay group info'.

A consumer is stuck if it has had work for a minute, and has made no progress. Text output then adds
STUCK, with the reason and the time since when. STUCK shows a blocked processor at once, if you may
read or manage its state; see 'margay processor info'.` + aboutFigures,
		Example: command.Examples("lag", "--prefix acme/prod/", "orders --output json"),
	}, a.printLag)
}

func (a *app) printLag(ctx context.Context, c *control.Client, q control.UsageQuery) error {
	var all []control.ConsumerLag
	var incomplete []string
	var page control.ConsumerPage
	for more := true; more; more = page.Next != "" {
		var err error
		if page, err = c.Consumers(ctx, q, page.Next); err != nil {
			return err
		}
		all, incomplete = append(all, page.Items...), append(incomplete, page.Incomplete...)
	}
	if len(incomplete) > 0 {
		slices.Sort(incomplete)
		a.Warn("some shards did not report, so consumers may be missing or out of date: %s", a.Conn.WithRealNames(human.FirstFew(slices.Compact(incomplete))))
	}
	if len(all) == 0 {
		if q.Log != "" { // it may be misspelled
			if _, err := measureLogs(ctx, c, q); err != nil {
				return err
			}
		}
		a.Note("no groups or durable subscriptions were found")
		return nil
	}
	slices.SortStableFunc(all, func(x, y control.ConsumerLag) int { return cmp.Compare(y.Lag, x.Lag) })
	a.warnOfUpperBounds(all)
	defer a.warnOfLosses(all)
	columns := "LOG CONSUMER KIND LAG DEAD READER STATE"
	// Raw output keeps its columns, because scripts count them.
	delays := slices.ContainsFunc(all, func(x control.ConsumerLag) bool { return x.Delayed > 0 || x.DelayedIsLowerBound })
	stuck := slices.ContainsFunc(all, func(x control.ConsumerLag) bool { return x.Stuck != nil || x.Blocked != nil })
	row := a.lagRow
	if delays && a.Format() == output.Text {
		columns += " READY DELAYED"
		row = a.delayedLagRow
	}
	if stuck && a.Format() == output.Text {
		return terminal.PrintItems(a.Terminal, all, columns+" STUCK", func(x control.ConsumerLag) []any {
			if b := x.Blocked; b != nil {
				return append(row(x), "blocked in "+human.Blocked(b.Shards, &b.First))
			}
			return append(row(x), describeStuck(x.Stuck))
		})
	}
	return terminal.PrintItems(a.Terminal, all, columns, row)
}

// describeStuck returns text such as "no progress in shard 2 since 2027-01-04T10:00:00Z", or "" for nil.
func describeStuck(s *control.Stuck) string {
	if s == nil {
		return ""
	}
	text := strings.ReplaceAll(s.Reason, "_", " ")
	if len(s.Shards) == 1 {
		text += fmt.Sprintf(" in shard %d", s.Shards[0])
	} else if len(s.Shards) > 1 {
		text += fmt.Sprintf(" in %d shards", len(s.Shards))
	}
	text += " since " + s.Since.Format(time.RFC3339)
	if s.MayBeEarlier {
		text += " or earlier"
	}
	return text
}

func (a *app) lagRow(x control.ConsumerLag) []any {
	dead, reader := "", "none"
	if x.Kind == control.ConsumerGroup {
		dead = strconv.FormatInt(x.Dead, 10)
	}
	if x.Paused {
		reader = "paused"
	} else if x.Active {
		reader = "active"
	}
	lag := strconv.FormatInt(x.Lag, 10)
	if x.LagIsLowerBound && a.Format() == output.Text { // raw output stays a number
		lag = ">=" + lag
	}
	if x.LagIsUpperBound && a.Format() == output.Text {
		lag = "<=" + lag
	}
	return []any{a.Conn.Shown(x.Log), x.Name, x.Kind, lag, dead, reader, x.State}
}

func (a *app) delayedLagRow(x control.ConsumerLag) []any {
	if x.Kind != control.ConsumerGroup {
		return append(a.lagRow(x), "", "")
	}
	ready, delayed := strconv.FormatInt(max(x.Lag-x.InFlight-x.Delayed, 0), 10), strconv.FormatInt(x.Delayed, 10)
	if x.DelayedIsLowerBound || x.LagIsUpperBound {
		ready = "<=" + ready
	}
	if x.DelayedIsLowerBound {
		delayed = ">=" + delayed
	}
	return append(a.lagRow(x), ready, delayed)
}

func (a *app) warnOfLosses(consumers []control.ConsumerLag) {
	for _, x := range consumers {
		if x.Lost > 0 && a.Format() != output.JSON {
			a.Warn("%s of %s has lost up to %s: retention or a trim deleted them before they were read",
				x.Name, a.Conn.Shown(x.Log), human.Count(int(x.Lost), "record"))
		}
	}
}

func (a *app) warnOfUpperBounds(consumers []control.ConsumerLag) {
	var groups []string
	for _, x := range consumers {
		if x.LagIsUpperBound {
			groups = append(groups, x.Name+" of "+a.Conn.Shown(x.Log))
		}
	}
	if len(groups) > 0 {
		a.Warn("the lag %s: %s", isUpperBound, human.FirstFew(groups))
	}
}

// measuring makes cmd call run with the logs that its argument or --prefix selects.
func (a *app) measuring(cmd *cobra.Command, run func(context.Context, *control.Client, control.UsageQuery) error) *cobra.Command {
	var q control.UsageQuery
	cmd.Flags().StringVar(&q.Prefix, "prefix", "", "only logs whose full name starts with this, such as acme/ or acme/prod/")
	cmd.Args = cobra.MaximumNArgs(1)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		t, err := a.Conn.Target()
		if err != nil {
			return err
		}
		if len(args) == 1 {
			if q.Prefix != "" {
				return exit.Misuse("give either a log or --prefix")
			}
			tenant, namespace, name, err := t.FullName(args[0])
			if err != nil {
				return err
			}
			q.Log = control.FullName(tenant, namespace, name)
		}
		return a.Conn.WithRESTOf(t, func(c *control.Client) error { return run(cmd.Context(), c, q) })
	}
	return cmd
}

// measureLogs returns the logs whose usage the caller may see. It fails if q names another one.
func measureLogs(ctx context.Context, c *control.Client, q control.UsageQuery) (logs []control.LogSummary, _ error) {
	for l, err := range c.LogUsage(ctx, q) {
		if err != nil {
			return nil, err
		}
		if l.Usage != nil {
			logs = append(logs, l)
		}
	}
	if q.Log != "" && len(logs) == 0 {
		return nil, &exit.Error{
			Err: code.New(code.NotFound, "there is no log %s that you may read or manage", q.Log), Do: "list the logs with `margay usage`",
		}
	}
	return logs, nil
}

// usageByName measures logs for a command that shows mainly their settings, and so only warns if
// that fails. The result is keyed by full name. Raw output has no figures, so nothing is measured.
func (a *app) usageByName(ctx context.Context, c *control.Client, q control.UsageQuery, preset string) map[string]*control.LogUsage {
	if a.Format() == output.Raw {
		return nil
	}
	logs, err := measureLogs(ctx, c, q)
	if err != nil {
		a.Warn("cannot measure the usage: %s", command.Message(err))
	}
	logs = slices.DeleteFunc(logs, func(l control.LogSummary) bool { return l.Preset != preset })
	a.warnUnlessExact(logs)
	byName := map[string]*control.LogUsage{}
	for _, l := range logs {
		byName[l.Log] = l.Usage
	}
	return byName
}

func (a *app) warnUnlessExact(logs []control.LogSummary) {
	var faults []string
	for _, l := range logs {
		if l.Usage.State != control.UsageCurrent {
			faults = append(faults, human.Measurement(a.Conn.Shown(l.Log), l.Usage.Measurement))
		} else if l.Usage.DepthIsUpperBound {
			faults = append(faults, "the depth of "+a.Conn.Shown(l.Log)+" "+isUpperBound)
		}
	}
	if len(faults) > 0 {
		a.Warn("%s", human.FirstFew(faults))
	}
}

// usageView adds usage to the JSON of a log's settings.
type usageView struct {
	control.LogDocument

	Bytes *int64            `json:"bytes"` // null unless every shard has a figure
	Usage *control.LogUsage `json:"usage,omitempty"`
}

func viewUsage(d *control.LogDocument, u *control.LogUsage) usageView {
	v := usageView{LogDocument: *d, Usage: u}
	if u != nil && u.State != control.UsagePartial {
		v.Bytes = u.Bytes
	}
	return v
}

// countName names the figure that best describes the contents of the collection's logs.
func (k collection) countName() string {
	return cmp.Or(map[string]string{control.PresetCache: "keys", control.PresetQueue: "depth"}[k.preset], "records")
}

// contents returns a log's size and its count, marked unless they are current. U may be nil.
func (k collection) contents(u *control.LogUsage) (size, count string) {
	if u == nil || u.Bytes == nil {
		return human.Unknown, human.Unknown
	}
	size, count = human.RoundSize(*u.Bytes), human.Unknown
	if n := u.Figure(k.countName()); n >= 0 {
		count = strconv.FormatFloat(n, 'f', 0, 64)
	}
	if u.DepthIsUpperBound || (u.RecordsIsUpperBound && k.countName() == "records") {
		count = "<=" + count
	}
	if u.RemoteBytes != nil {
		size += " on disk, " + human.RoundSize(*u.RemoteBytes) + " in the store"
	}
	if u.State != control.UsageCurrent {
		size += " (" + u.State + ")"
	}
	return size, count
}

// usageRows returns the lines of an info command that describe a log's usage.
func (k collection) usageRows(u *control.LogUsage) [][]string {
	size, count := k.contents(u)
	traffic := human.Unknown
	if u != nil && u.Rates != nil {
		r := u.Rates
		traffic = fmt.Sprintf("%s records/s in (%s/s), %s out (%s/s)", human.Rate(r.RecordsIn), human.RoundSize(int64(r.BytesIn)), human.Rate(r.RecordsOut), human.RoundSize(int64(r.BytesOut)))
	}
	rows := [][]string{{"size", size}, {k.countName(), count}, {"traffic", traffic}}
	if k.preset == control.PresetQueue {
		rows = append(rows, unmatchedRows(u)...)
	}
	if u != nil && u.SkippedOffsets > 0 {
		rows = append(rows, []string{"offsets", "not consecutive, as is normal after a restore or an import (also after a repair or an accepted loss)"})
	}
	if u != nil && u.Scattered {
		rows = append(rows, []string{"placement", "scattered by a Kafka producer: no conditions, counters or watches; key order only within a shard"})
	}
	return rows
}

// unmatchedRows returns the lines of `queue info` on the messages that no group selects. U may be nil.
func unmatchedRows(u *control.LogUsage) [][]string {
	if u == nil || u.Bytes == nil {
		return [][]string{{"unmatched", human.Unknown}}
	}
	kept := human.Estimate(uint64(u.Unmatched), !u.UnmatchedIsEstimate && u.State == control.UsageCurrent)
	switch {
	case u.UnmatchedIsEstimate:
		kept += " (still being counted)"
	case u.Unmatched > 0:
		kept += " (kept, because no group's filter selects them)"
	}
	rows := [][]string{{"unmatched", kept}}
	if u.Dropped > 0 {
		rows = append(rows, []string{"dropped", human.Estimate(uint64(u.Dropped), u.State == control.UsageCurrent) + " unmatched so far"})
	}
	return rows
}
