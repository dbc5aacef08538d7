// SPDX-License-Identifier: Apache-2.0

// Package queues implements the commands for a queue's messages, calls, consumer groups, dead
// letters and schedules. Package logs has those that create, change and delete a queue.
package queues

import (
	"github.com/spf13/cobra"

	"margay.dev/broker"
	"margay.dev/cmd/internal/cli/command"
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
