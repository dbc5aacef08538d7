// SPDX-License-Identifier: Apache-2.0

// Package queues implements the commands for a queue's messages, calls, consumer groups, dead
// letters and schedules. Package logs has those that create, change and delete a queue.
package queues

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/family"
	"margay.dev/cmd/internal/cli/publish"
	"margay.dev/cmd/internal/cli/records"
	"margay.dev/cmd/internal/cli/registries"
	"margay.dev/wire/control"
)

type app struct {
	*family.Base
	records *records.Printer
	source  *publish.Source

	schedules broker.ScheduleRules
}

// Commands returns the package's top-level commands.
func Commands(base *family.Base, records *records.Printer, encoders *registries.Schemas, source *publish.Source) []*cobra.Command {
	a := &app{Base: base, records: records, source: source}
	return []*cobra.Command{
		a.queueCommand(),
		encoders.Encodable(a.pushCommand()),
		encoders.Encodable(a.callCommand()),
		a.replyCommand(),
		records.Decodable(a.consumeCommand()),
		a.workCommand(),
		a.groupCommand(),
		a.deadLetterCommand(),
		a.scheduleCommand(),
	}
}

func (a *app) queueCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "queue",
		Short: "Create, list, change and delete queues, and inspect their messages",
		Long: `A queue is a log that keeps each message until every consumer group has settled it. --unmatched says
what happens to a message that no group selects, as in a queue without groups. By default it is kept.

Refer to a queue as NAME, NAMESPACE/NAME or TENANT/NAMESPACE/NAME; omitted parts come from the
context. A name is unique among the streams, caches and queues of its namespace. Names are
` + control.NameRule + `.

While a shard's unsettled messages take --max-bytes, it refuses pushes. With --on-full drop-oldest it
deletes the oldest messages instead, as --max-age does. Each group counts those as lost.

To work with messages, use margay push, consume, work, group and deadletter, and margay queue peek,
find, cancel, reschedule and purge.`,
		Example: command.Examples("queue", "create emails --shards 4", "list"),
	}, a.queuePeekCommand(), a.queueFindCommand(), a.queueCancelCommand(), a.queueRescheduleCommand(), a.queuePurgeCommand())
}

func (a *app) queuePurgeCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Permanently delete all messages of a queue",
		Long: `Delete every message of a queue, for all groups: those that are ready, delayed or in flight, and the
dead letters. Groups and schedules stay. This cannot be undone.`,
		Example: `  margay queue purge emails --yes
  margay queue purge shop/emails --yes --output json`,
		Args:              cobra.ExactArgs(1),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			// Brokers let any log serve as a queue, so a mistaken name could empty a stream.
			if err := a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				_, err := c.Logs(control.PresetQueue).Get(cmd.Context(), tenant, namespace, name)
				return err
			}); err != nil {
				return connect.AboutPreset(control.PresetQueue, err, args[0])
			}
			return a.queueWithin(cmd, args[0], a.purge)
		},
	}
	return a.Irreversible(cmd, func(args []string) string { return "deletes all messages and dead letters of " + args[0] })
}

func (a *app) purge(ctx context.Context, q *queued) error {
	plan, err := q.PreparePurge(ctx)
	if err == nil {
		err = plan.Run(ctx)
	}
	if err != nil {
		return q.about(err)
	}
	document := map[string]any{"queue": q.full, "count": plan.Messages}
	raw := strconv.FormatUint(plan.Messages, 10)
	count := raw
	if !plan.Exact {
		document["count_is_estimate"] = true
		count = "about " + raw
	}
	return a.PrintOutcome(document, raw, fmt.Sprintf("%s was purged; messages deleted: %s", a.Bold(q.name), count))
}
