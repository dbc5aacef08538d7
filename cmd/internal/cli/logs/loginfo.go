// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

func (a *app) logInfoCommand(k collection) *cobra.Command {
	return &cobra.Command{
		Use:               "info NAME",
		Short:             "Show a " + k.preset + "'s settings, size and traffic, and each shard's offsets",
		Example:           command.Examples(k.preset, "info "+k.name, "info shop/"+k.name+" --output json"),
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.Conn.CompleteLogs(k.preset),
		RunE: func(cmd *cobra.Command, args []string) error {
			var d control.LogDocument
			var usage *control.LogUsage
			err := a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) (err error) {
				if d, err = c.Logs(k.preset).Get(cmd.Context(), tenant, namespace, name); err != nil {
					return aboutLog(cmd.Context(), k, c, err, tenant, namespace, name)
				}
				full := control.FullName(tenant, namespace, name)
				usage = a.usageByName(cmd.Context(), c, control.UsageQuery{Log: full}, k.preset)[full]
				return nil
			})
			if err != nil {
				return err
			}
			a.Conn.SkipUnavailable(args[0])
			offsets, holes := a.offsets(cmd.Context(), &d)
			return a.printInfo(k, &d, usage, offsets, holes)
		},
	}
}

// offsets asks the broker for each shard's offsets and holes. The settings are shown even if that fails.
//
// The log's usage cannot show whether there are holes: it omits those before a compacted shard's oldest segment.
func (a *app) offsets(ctx context.Context, d *control.LogDocument) (all []client.Offsets, holes client.Holes) {
	t, err := a.Conn.Target()
	if err != nil || len(t.Addresses) == 0 {
		return nil, holes
	}
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	c, err := a.Conn.Connect(ctx, t)
	if err != nil {
		a.Warn("cannot read the offsets: %s", command.Message(err))
		return nil, holes
	}
	defer c.Close()
	name := control.FullName(d.Tenant, d.Namespace, d.Name)
	all, err = c.Offsets(ctx, name)
	if err == nil {
		holes, err = c.Holes(ctx, name, all)
	}
	if err != nil {
		a.Warn("cannot read the offsets: %s", command.Message(err))
		return nil, holes
	}
	for i, o := range all {
		whole := client.Offsets{Shard: o.Shard, Latest: o.Latest}
		if holes.Records(whole, 0, o.Latest) == 0 { // the time is that of a skip, or of another control batch
			all[i].AppendTime = time.Time{}
		}
	}
	return all, holes
}

// infoView is a log and what it holds, in JSON.
type infoView struct {
	usageView

	Offsets []offsetsView `json:"offsets,omitempty"`
}

type offsetsView struct {
	Shard      uint32    `json:"shard"`
	Generation uint64    `json:"generation"`
	Earliest   uint64    `json:"earliest"`
	Latest     uint64    `json:"latest"` // offset of the next record
	AppendTime time.Time `json:"append_time,omitzero"`
}

func (a *app) printInfo(k collection, d *control.LogDocument, usage *control.LogUsage, offsets []client.Offsets, holes client.Holes) error {
	if a.Format() == output.JSON {
		v := infoView{usageView: viewUsage(d, usage)}
		for _, o := range offsets {
			v.Offsets = append(v.Offsets, offsetsView{o.Shard, o.Generation, o.Earliest, o.Latest, o.AppendTime.UTC()})
		}
		return a.JSON(v)
	}
	if err := a.printLog(k, d, k.usageRows(usage)...); err != nil || a.Format() == output.Raw {
		return err
	}
	unit := " records"
	if usage != nil && usage.RecordsIsUpperBound { // the holes omit short skips
		unit = " offsets"
	}
	var rows [][]string
	for _, o := range offsets {
		last := "none"
		if !o.AppendTime.IsZero() {
			last = o.AppendTime.Local().Format(time.RFC3339)
		}
		rows = append(rows, []string{
			"shard " + strconv.FormatUint(uint64(o.Shard), 10),
			strconv.FormatUint(holes.Records(o, o.Earliest, o.Latest), 10) + unit,
			"offsets " + strconv.FormatUint(o.Earliest, 10) + " to " + strconv.FormatUint(o.Latest, 10) + " (exclusive)",
			"generation " + strconv.FormatUint(o.Generation, 10),
			"last append " + last,
		})
	}
	if len(rows) == 0 {
		return nil
	}
	return a.Table(nil, rows)
}

// printLog prints a log's settings. Text output ends with the extra rows.
func (a *app) printLog(k collection, d *control.LogDocument, extra ...[]string) error {
	if a.Format() != output.Text {
		return a.PrintOutcome(d, d.Name, "")
	}
	fsync := d.Fsync
	if d.FsyncInterval != nil {
		fsync += " (" + d.FsyncInterval.String() + ")"
	}
	segment := "default"
	if d.SegmentBytes > 0 {
		segment = control.ExactSize(d.SegmentBytes)
	}
	shards := strconv.Itoa(d.Shards)
	if d.FirstShards != 0 {
		shards += " (created with " + strconv.Itoa(d.FirstShards) + ")"
	}
	rows := [][]string{
		{k.preset, control.RealName(control.FullName(d.Tenant, d.Namespace, d.Name), d.KafkaName)},
		{"id", d.ID},
		{"shards", shards},
		{"replicas", strconv.Itoa(d.Replicas)},
		{"ack", d.Ack + " (at least " + d.MinAck + ")"},
		{"fsync", fsync},
		{"storage", d.Storage},
		{"keep", d.Keep},
	}
	if control.RealName(d.Name, d.KafkaName) != d.Name {
		rows = append(rows, []string{"stored as", d.Name})
	}
	if d.ImportSource != "" {
		rows = append(rows, []string{"imported from", d.ImportSource + " (other writers are refused until `margay kafka-import finish`)"})
	}
	if d.Shards > 1 { // with one shard, the hash does not matter
		rows = append(rows, []string{"partitioner", cmp.Or(d.Partitioner, control.PartitionerXXH64)})
	}
	if d.Keep == control.KeepNewest {
		rows = append(rows, []string{"max keys", maxKeys(d) + " a shard"}, []string{"ttl", ttl(d)})
		if d.TombstoneRetention > 0 {
			rows = append(rows, []string{"tombstones", "kept for " + d.TombstoneRetention.String()})
		}
		if d.CompactionLag > 0 {
			rows = append(rows, []string{"compaction lag", d.CompactionLag.String()})
		}
		if d.MaxCompactionLag > 0 {
			rows = append(rows, []string{"max compaction lag", d.MaxCompactionLag.String()})
		}
	} else {
		rows = append(rows, []string{"max age", limit(d.MaxAge)}, []string{"max bytes", limitBytes(d.MaxBytes)}, []string{"on full", d.OnFull})
	}
	if d.Keep == control.KeepUnsettled {
		rows = append(rows, []string{"if unmatched", cmp.Or(d.Unmatched, control.UnmatchedKeep)})
	}
	if d.Tiered {
		rows = append(rows, []string{"tiered", "yes"}, []string{"local max age", limit(d.LocalMaxAge)}, []string{"local max bytes", limitBytes(d.LocalMaxBytes)})
	}
	dedup := "for " + d.DedupWindow.String()
	if d.MaxDedupIDs != 0 {
		dedup += ", at most " + strconv.FormatInt(d.MaxDedupIDs, 10) + " in a shard"
	}
	dedup += "; a shard sustains " + dedupRate(d)
	if d.MaxDedupIDs == 0 {
		dedup += " from format version 10"
	}
	rows = append(rows,
		[]string{"dedup ids", dedup},
		[]string{"segments", segment},
		[]string{"created", d.CreatedAt.Local().Format(time.RFC3339)},
		[]string{"version", strconv.FormatUint(d.Version, 10)},
	)
	return a.Table(nil, append(rows, extra...))
}

// summary is a log in one line.
func summary(d *control.LogDocument) string {
	return strings.Join([]string{human.Count(d.Shards, "shard"), "ack " + d.Ack, "fsync " + d.Fsync, "storage " + d.Storage, kept(d)}, ", ")
}

// kept describes the log's retention.
func kept(d *control.LogDocument) string {
	words, age, size := "kept indefinitely", "kept for ", "kept up to "
	if d.Keep == control.KeepUnsettled {
		words, age, size = "kept until settled", "kept until settled, at most ", "kept until settled, at most "
	}
	switch {
	case d.Keep == control.KeepNewest && d.TTL > 0:
		return "keeps each key's newest value for " + d.TTL.String() + " by default"
	case d.Keep == control.KeepNewest:
		return "keeps each key's newest value"
	case d.Storage == control.StorageMemory && d.MaxAge == 0 && d.MaxBytes == 0:
		words = "keeps the newest 48 MiB per shard until the node stops"
	case d.MaxAge > 0 && d.MaxBytes > 0:
		words = age + limit(d.MaxAge) + " or up to " + limitBytes(d.MaxBytes) + " a shard"
	case d.MaxAge > 0:
		words = age + limit(d.MaxAge)
	case d.MaxBytes > 0:
		words = size + limitBytes(d.MaxBytes) + " a shard"
	}
	if d.Tiered {
		words += ", tiered"
	}
	if d.OnFull == control.OnFullDropOldest {
		words += ", drops the oldest records when it is full"
	}
	switch d.Unmatched {
	case control.UnmatchedRefuse:
		words += ", refuses messages that no group selects"
	case control.UnmatchedDrop:
		words += ", drops messages that no group selects"
	}
	return words
}

// dedupRate returns how many new dedup ids one of a log's shards can take in the long run.
func dedupRate(d *control.LogDocument) string {
	ids := float64(cmp.Or(d.MaxDedupIDs, control.DefaultMaxDedupIDs))
	perSecond := ids / time.Duration(d.DedupWindow).Seconds()
	if perSecond < 1 {
		return strconv.FormatFloat(perSecond, 'g', 2, 64) + " a second"
	}
	return strconv.FormatInt(int64(perSecond), 10) + " a second"
}

func limit(d control.Duration) string {
	if d == 0 {
		return "no limit"
	}
	return d.String()
}

func limitBytes(n int64) string {
	if n == 0 {
		return "no limit"
	}
	return control.ExactSize(n)
}

// maxKeys and ttl apply only to logs that keep the newest record of each key.
func maxKeys(d *control.LogDocument) string {
	if d.Keep != control.KeepNewest {
		return "-"
	}
	return strconv.FormatInt(d.MaxKeys, 10)
}

func ttl(d *control.LogDocument) string {
	if d.Keep != control.KeepNewest {
		return "-"
	}
	if d.TTL == 0 {
		return "none"
	}
	return d.TTL.String()
}
