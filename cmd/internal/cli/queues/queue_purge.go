// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/wire/control"
)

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
