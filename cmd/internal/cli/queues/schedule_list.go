// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) scheduleListCommand() *cobra.Command {
	var scope string
	cmd := &cobra.Command{
		Use:     "list [QUEUE]",
		Aliases: []string{"ls"},
		Short:   "List the schedules of one queue or of all, with their next ticks",
		Long: `List a queue's schedules. Without QUEUE, list those of all queues in the namespace on which the key
may publish, consume or manage, without their values and headers. If a queue cannot be reached, the
command lists the others, names that queue, and fails.`,
		Example: `  margay schedule list
  margay schedule list shop/reports --output json`,
		Args:              cobra.MaximumNArgs(1),
		ValidArgsFunction: a.Conn.CompleteLogs(control.PresetQueue),
		RunE: func(cmd *cobra.Command, args []string) error {
			list := func(c *control.Client, tenant, namespace string) error {
				return a.listAllSchedules(cmd.Context(), c, tenant, namespace)
			}
			switch scoped := cmd.Flags().Changed("namespace"); {
			case scoped && len(args) == 1:
				return exit.Misuse("--namespace cannot be used with a queue: write NAMESPACE/QUEUE")
			case scoped:
				return a.Conn.WithNamespace([]string{scope}, list)
			case len(args) == 0:
				return a.Conn.WithNamespace(nil, list)
			}
			return a.queueWithin(cmd, args[0], a.listSchedules)
		},
	}
	cmd.Flags().StringVar(&scope, "namespace", "", "NAMESPACE or TENANT/NAMESPACE whose queues to cover (default: the context's)")
	return cmd
}

func (a *app) listSchedules(ctx context.Context, q *queued) error {
	list := a.NewListing()
	for x, err := range q.Schedules(ctx, "") {
		if err != nil {
			return q.about(err)
		}
		warn.OfCron(a.Terminal, &a.schedules, q.name, x.Name, x.Config.Cron)
		if err := list.Add(viewSchedule(&x), x.Name, a.scheduleRow(&x)); err != nil {
			return err
		}
	}
	if list.IsEmptyTable() {
		a.Note("%s has no schedules; create one with `margay schedule create`", q.name)
	}
	return list.End("SCHEDULE", "WHEN", "NEXT", "LAST", "STATE")
}

func (a *app) scheduleRow(x *client.ScheduleInfo) []string {
	return []string{x.Name, timetableText(&x.Config), a.tickText(x.Next, &x.Config), a.tickText(x.Last, &x.Config), scheduleState(x)}
}

func (a *app) listAllSchedules(ctx context.Context, c *control.Client, tenant, namespace string) error {
	var all []control.ScheduleSummary
	var unreachable []string
	for cursor := ""; ; {
		page, err := c.Schedules(ctx, tenant, namespace, cursor)
		if err != nil {
			return err
		}
		all = append(all, page.Items...)
		for _, q := range page.Unreachable {
			unreachable = append(unreachable, q.Queue)
			a.Warn("warning: queue %s: %s", q.Queue, q.Error)
		}
		if cursor = page.Next; cursor == "" {
			break
		}
	}
	if err := a.printSummaries(all); err != nil {
		return err
	}
	if len(unreachable) > 0 {
		return &exit.Error{
			Err: code.New(code.Unavailable, "the list lacks the schedules of %s", strings.Join(unreachable, ", ")),
			Do:  "`margay status` shows the shards that are not served",
		}
	}
	if len(all) == 0 && !warn.OfMissingScope(ctx, a.Terminal, c, tenant, namespace) && a.Format() == output.Text {
		a.Note("%s/%s has no schedules that this key may see; create one with `margay schedule create`", tenant, namespace)
	}
	return nil
}

func (a *app) printSummaries(all []control.ScheduleSummary) error {
	list := a.NewListing()
	for i := range all {
		s := &all[i]
		warn.OfCron(a.Terminal, &a.schedules, s.Queue, s.Name, s.Cron)
		row := append([]string{s.Queue}, a.scheduleRow(&client.ScheduleInfo{
			Name: s.Name, Config: client.ScheduleConfig{Cron: s.Cron, Zone: s.Zone, Every: time.Duration(s.Every)},
			Paused: s.Paused, Next: s.Next.Local(), Last: s.Last.Local(), Problem: s.Problem,
		})...)
		if err := list.Add(s, s.Queue+" "+s.Name, row); err != nil {
			return err
		}
	}
	return list.End("QUEUE", "SCHEDULE", "WHEN", "NEXT", "LAST", "STATE")
}
