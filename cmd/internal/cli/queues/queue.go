// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/wire/control"
)

func (a *app) queueCommand() *cobra.Command {
	cmd := &cobra.Command{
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
		Args:    cobra.ArbitraryArgs,
		RunE:    command.Group,
	}
	cmd.AddCommand(a.queuePeekCommand(), a.queueFindCommand(), a.queueCancelCommand(), a.queueRescheduleCommand(), a.queuePurgeCommand())
	return cmd
}
