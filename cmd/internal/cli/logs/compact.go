// SPDX-License-Identifier: Apache-2.0

package logs

import (
	"errors"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) logCompactCommand(k collection) *cobra.Command {
	return &cobra.Command{
		Use:   "compact NAME",
		Short: "Erase " + k.garbage + " from the disks",
		Long: "Erase " + k.garbage + ` from the files of every broker, and list what stays.
The ` + k.preset + ` stays in use, and loses nothing else. A standby follows after its lag; backups keep the data.

The command succeeds only once every broker has confirmed. It stops if one has been down or behind
for --timeout, and names it. It is safe to repeat.`,
		Example:           command.Examples(k.preset, "compact "+k.name, "compact shop/"+k.name+" --output json"),
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(k.preset),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				log, err := c.Logs(k.preset).Get(cmd.Context(), tenant, namespace, name)
				if err != nil {
					return err
				}
				stop := a.LongProgress(func() string { return "the brokers are compacting " + args[0] })
				result, err := c.CompactAndWait(cmd.Context(), tenant, namespace, name, a.Global.Timeout)
				stop()
				if err != nil {
					return notErased(err, &result)
				}
				lines := append([]string{a.Bold(args[0]) + ": " + k.garbage + " are erased from all brokers"}, describeKept(&log, &result)...)
				return a.PrintOutcome(result, result.State, strings.Join(lines, a.Lines("\n")))
			})
		},
	}
}

func notErased(err error, last *control.Compaction) error {
	failure := &exit.Error{Err: err, Data: "deleted data may still be on the disks; nothing else was lost"}
	switch {
	case errors.Is(err, code.NotFound): // the log was just found, so the route is missing
		failure.Do = "upgrade the control plane and all brokers, and run the command again"
	case errors.Is(err, code.StorageFull): // unlike a write, a compaction does not resume by itself
		failure.Do = "free or add space, and run the command again"
	case len(last.Reasons) > 0:
		failure.Do = "remove the cause or wait for it to pass, and run the command again"
		failure.Details = last
	}
	return failure
}

// describeKept lists the places in which a deleted person's data may survive.
func describeKept(log *control.LogDocument, c *control.Compaction) []string {
	record := "unsettled message"
	if log.Keep == control.KeepNewest {
		record = "key"
	}
	var kept []string
	for _, row := range []struct {
		n          uint64
		noun, note string
	}{
		{c.Kept.Records, record, ""},
		{c.Kept.DeadLetters, "dead letter", " among them"},
		{c.Kept.Tombstones, "tombstone", " (each names a deleted key)"},
		{c.Kept.Replies, "call", " with a reply"},
		{c.Kept.DedupIDs, "dedup id", ""},
		{c.Kept.Schedules, "schedule", ""},
		{c.Kept.LastRecords, "last will", ""},
	} {
		if row.n > 0 {
			kept = append(kept, human.Count(int(row.n), row.noun)+row.note)
		}
	}
	var lines []string
	if len(kept) > 0 {
		lines = append(lines, "still stored: "+strings.Join(kept, ", "))
	}
	if len(c.Lost) > 0 {
		lines = append(lines, "not erased: the directory lost/ of "+strings.Join(c.Lost, ", ")+", which may hold records of this log")
	}
	return append(lines, "a standby follows after its lag; backups keep the data")
}
