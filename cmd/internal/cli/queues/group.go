// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/cli/warn"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) groupCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "group",
		Short: "Manage the consumer groups of a queue",
		Long: `A consumer group tracks which messages of a queue its consumers have processed. Every group receives
every message, unless its filter selects some by key. Within a group, each message goes to one
consumer. A queue keeps a message until every group that selects it has settled it, usually by
acknowledging it. If no group selects a message, it is kept for a later one, unless the queue's
--unmatched says otherwise.

Streams that are stored on disk can have groups too.`,
		Example: `  margay group create emails mailers --max-attempts 5
  margay group list emails`,
	},
		a.groupCreateCommand(), a.groupListCommand(), a.groupInfoCommand(), a.groupUpdateCommand(), a.groupSeekCommand(),
		a.groupChangeCommand("pause", "Pause a group's deliveries; messages in flight can still be settled", "is paused until `margay group resume`",
			(*client.Group).Pause),
		a.groupChangeCommand("resume", "Resume a paused group's deliveries", "was resumed", (*client.Group).Resume),
		a.groupChangeCommand("reset", "Restart a group at the earliest message, clearing attempts, dead letters and counters", "restarts at the earliest message",
			(*client.Group).Reset),
		a.groupChangeCommand("delete", "Delete a group and its state, and stop its consumers", "was deleted", (*client.Group).Delete))
}

// withGroup runs do on a group, within --timeout.
func (a *app) withGroup(cmd *cobra.Command, args []string, do func(ctx context.Context, q *queued, g *client.Group) error) error {
	if err := checkGroupName(args[1]); err != nil {
		return err
	}
	return a.queueWithin(cmd, args[0], func(ctx context.Context, q *queued) error {
		err := do(ctx, q, q.Group(args[1]))
		if _, told := errors.AsType[*exit.Error](err); err == nil || told {
			return err
		}
		if len(args) > 2 { // it names messages
			return q.aboutMessage(ctx, args[1], err)
		}
		if errors.Is(err, code.NotFound) {
			if _, gone := q.c.Info(ctx, q.full); gone != nil {
				return q.about(gone)
			}
			if advice := a.kafkaGroupAdvice(ctx, q, args[1]); advice != "" {
				return &exit.Error{Err: fmt.Errorf("group %s of %s: %w", args[1], q.name, err), Do: advice}
			}
		}
		return aboutGroup(q, args[1], err)
	})
}

func (a *app) groupCreateCommand() *cobra.Command {
	var set groupFlags
	var from string
	cmd := &cobra.Command{
		Use:     "create QUEUE GROUP",
		Aliases: []string{"add"},
		Short:   "Create a group, unless it exists with the given settings",
		Long: `Create a consumer group. By default it starts at the earliest retained message. --from accepts
earliest, latest, an offset (if the queue has one shard), a time such as '2026-01-31 12:00', or a
time relative to now such as -15m.

With --key, --prefix or --pattern, the group gets only the messages that match any of them.

With --delete-after, the group is temporary.

` + firstGroupHelp + "\n\n" + throttleHelp,
		Example: `  margay group create emails mailers --ack-wait 2m --max-attempts 5
  margay group create orders eu --pattern 'orders/eu/#'
  margay group create orders billing --order key --from latest
  margay group create exports exporters --max-running 4 --rate 100/1m`,
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Conn.SkipUnavailable(args[0])
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				return a.createGroup(ctx, cmd, q, g, &set, from)
			})
		},
	}
	set.define(cmd, true)
	cmd.Flags().StringVar(&from, "from", "earliest", "where to start: earliest, latest, OFFSET or TIME")
	command.Complete(cmd, "from", "earliest", "latest")
	terminal.AddYesFlag(cmd)
	return cmd
}

func (a *app) createGroup(ctx context.Context, cmd *cobra.Command, q *queued, g *client.Group, set *groupFlags, from string) error {
	info, err := q.c.Info(ctx, q.full)
	if err != nil {
		return q.about(err)
	}
	if _, err := strconv.ParseUint(from, 10, 64); err == nil && info.Shards > 1 {
		return exit.Misuse("--from %s: each of the %d shards has its own offsets; start at a time, or create the group and run `margay group seek` for each shard", from, info.Shards)
	}
	start, err := a.parseGroupPlace(from, 0, false, info.Shards)
	if err != nil {
		return err
	}
	var want client.GroupConfig
	have, err := g.Info(ctx)
	switch {
	case err == nil:
		want = have.Config
	case !errors.Is(err, code.NotFound):
		return err
	}
	if want, err = set.apply(cmd.Flags(), want); err != nil {
		return err
	}
	if have != nil {
		if differ := settingsDiffer(have.Config.Document(), want.Document()); len(differ) > 0 {
			return &exit.Error{
				Err:  code.New(code.AlreadyExists, "group %s of %s exists with other settings: %s", g.Name(), q.name, strings.Join(differ, ", ")),
				Data: "the request was not applied; nothing was changed",
				Do:   "change it with `margay group update " + q.name + " " + g.Name() + "`, or choose another name",
			}
		}
	}
	want.From = start.place()
	if have == nil {
		if err := a.consentToStart(cmd, q, &want, &start); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), a.Global.Timeout) // a person may have taken long to confirm
	defer cancel()
	if err := g.Ensure(ctx, want); err != nil {
		return err
	}
	if have, err = g.Info(ctx); err != nil {
		return err
	}
	warn.OfWildcards(a.Terminal, g.Name(), &set.filter)
	if a.Format() == output.Text {
		return a.Line("group %s of %s is ready: %s", a.Bold(g.Name()), q.name, groupSummary(have))
	}
	return a.printGroup(have)
}

func (a *app) groupListCommand() *cobra.Command {
	var counted bool
	cmd := &cobra.Command{
		Use:     "list QUEUE",
		Aliases: []string{"ls"},
		Short:   "List a queue's groups and their backlogs",
		Long: `List a queue's groups. Each row shows the numbers of ready, in-flight, delayed and dead messages,
the age of the oldest message that is not dead, the number of consumers, and what is blocking the
group, if anything. "~" marks an estimate; --exact scans the backlog instead.`,
		Example: `  margay group list emails
  margay group list shop/emails --output json`,
		Args:              cobra.ExactArgs(1),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Conn.ReportUnavailable(args[0])
			return a.queueWithin(cmd, args[0], func(ctx context.Context, q *queued) error {
				all, err := q.Groups(ctx, countedOption(counted)...)
				if err != nil {
					return q.about(err)
				}
				if err := a.listGroups(all); err != nil {
					return err
				}
				kafka := a.mentionKafkaGroups(ctx, q)
				if len(all) == 0 && !kafka && a.Format() == output.Text {
					a.Note("%s has no groups; create one with `margay group create %s GROUP`", q.full, q.name)
				}
				return nil
			})
		},
	}
	cmd.Flags().BoolVar(&counted, "exact", false, "count ready and delayed messages instead of estimating; may be slow")
	return cmd
}

func countedOption(counted bool) []client.InfoOption {
	if counted {
		return []client.InfoOption{client.Counted()}
	}
	return nil
}

func (a *app) groupInfoCommand() *cobra.Command {
	var counted bool
	cmd := &cobra.Command{
		Use:   "info QUEUE GROUP",
		Short: "Show a group's settings and state",
		Example: `  margay group info emails mailers
  margay group info shop/emails mailers --exact=false --output json`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			a.Conn.ReportUnavailable(args[0])
			return a.withGroup(cmd, args, func(ctx context.Context, _ *queued, g *client.Group) error {
				info, err := g.Info(ctx, countedOption(counted)...)
				if err != nil {
					return err
				}
				return a.printGroup(info)
			})
		},
	}
	cmd.Flags().BoolVar(&counted, "exact", true, "count ready and delayed messages instead of estimating; may be slow")
	return cmd
}

func (a *app) groupUpdateCommand() *cobra.Command {
	var set groupFlags
	cmd := &cobra.Command{
		Use:   "update QUEUE GROUP",
		Short: "Change a group's settings; others keep their values",
		Long: `Change a group's settings; others keep their values. --key, --prefix and --pattern together replace the
filter. The new one applies from the group's position on, so a group without a backlog applies it only to
new messages. To apply it to earlier ones too, run 'margay group seek'.

` + throttleHelp,
		Example: `  margay group update emails mailers --max-attempts 20
  margay group update emails mailers --backoff 1s,10s,1m --ack-wait 5m
  margay group update emails mailers --rate 20/s --key-max-running 1`,
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			if !set.any(cmd.Flags()) {
				return exit.Misuse("nothing to change: name at least one setting")
			}
			a.Conn.SkipUnavailable(args[0])
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				return a.updateGroup(ctx, cmd, q, g, &set)
			})
		},
	}
	set.define(cmd, false)
	terminal.AddYesFlag(cmd)
	return cmd
}

func (a *app) updateGroup(ctx context.Context, cmd *cobra.Command, q *queued, g *client.Group, set *groupFlags) error {
	before, err := g.Info(ctx)
	if err != nil {
		return err
	}
	want, err := set.apply(cmd.Flags(), before.Config)
	if err != nil {
		return err
	}
	lost := control.LossOfGroupUpdate(g.Name(), new(before.Config.Document()), new(want.Document()))
	err = a.WithConsent(cmd, lost, func() error { return a.saveGroup(cmd.Context(), q, g, before.Config, want) })
	if err != nil {
		return err
	}
	warn.OfWildcards(a.Terminal, g.Name(), &set.filter)
	if want.Filter.String() != before.Config.Filter.String() {
		warn.OfNewFilter(a.Terminal, q.name, g.Name())
	}
	return nil
}

// saveGroup updates and prints a group. It has a timeout of its own, because a person may have taken long
// to confirm the change.
func (a *app) saveGroup(ctx context.Context, q *queued, g *client.Group, from, to client.GroupConfig) error {
	ctx, cancel := context.WithTimeout(ctx, a.Global.Timeout)
	defer cancel()
	if err := g.Change(ctx, from, to); err != nil {
		return q.aboutMessage(ctx, g.Name(), err)
	}
	info, err := g.Info(ctx)
	if err != nil {
		return q.aboutMessage(ctx, g.Name(), err)
	}
	return errors.Join(a.printGroup(info), a.Flush())
}

// groupChangeCommand returns a command that takes only the group.
func (a *app) groupChangeCommand(verb, short, done string, do func(*client.Group, context.Context) error) *cobra.Command {
	cmd := &cobra.Command{
		Use:               verb + " QUEUE GROUP",
		Short:             short,
		Example:           "  margay group " + verb + " emails mailers\n  margay group " + verb + " shop/emails mailers --output json",
		Args:              cobra.ExactArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				if err := do(g, ctx); err != nil {
					return err
				}
				return a.groupChanged(q, g, verb, done)
			})
		},
	}
	switch verb {
	case "reset":
		a.Irreversible(cmd, func(args []string) string {
			return "clears the position, the attempts and the dead letters of the group " + args[1]
		})
	case "delete":
		a.Irreversible(cmd, func(args []string) string {
			return "deletes the group " + args[1] + " with its position, its waiting messages and its dead letters"
		})
		cmd.Aliases = []string{"rm"}
	}
	return cmd
}

func (a *app) groupChanged(q *queued, g *client.Group, verb, done string) error {
	document := map[string]string{"queue": q.full, "group": g.Name(), "done": verb}
	return a.PrintOutcome(document, g.Name(), fmt.Sprintf("group %s of %s %s", a.Bold(g.Name()), q.name, done))
}

// completeGroups offers the queues and, after a queue, its groups.
func (a *app) completeGroups(cmd *cobra.Command, args []string, word string) ([]string, cobra.ShellCompDirective) {
	const none = cobra.ShellCompDirectiveNoFileComp
	if len(args) == 0 {
		return a.Conn.CompleteLogs(control.PresetQueue)(cmd, args, word)
	}
	if len(args) > 1 || a.Process.ReadEnvironment(cmd) != nil {
		return nil, none
	}
	a.Global.Timeout = min(a.Global.Timeout, time.Second)
	var names []string
	err := a.queueWithin(cmd, args[0], func(ctx context.Context, q *queued) error {
		all, err := q.Groups(ctx)
		for _, g := range all {
			names = append(names, g.Name)
		}
		return err
	})
	if err != nil {
		return nil, none
	}
	return names, none
}
