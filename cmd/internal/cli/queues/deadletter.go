// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
)

func (a *app) deadLetterCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "deadletter",
		Short: "List, redeliver or discard a group's dead letters",
		Long: `A message becomes a dead letter of a group if its last attempt fails or a consumer rejects it. With
--dead-letter-expired on the group, expired messages do too. A dead letter stays in the queue, with
its reason, until it is redriven or discarded.`,
		Example: `  margay deadletter list emails mailers
  margay deadletter redrive emails mailers --all --rate 10`,
		Args: cobra.ArbitraryArgs,
		RunE: command.Group,
	}
	cmd.AddCommand(a.records.Decodable(a.deadLetterListCommand()), a.deadLetterRedriveCommand(), a.deadLetterDiscardCommand())
	return cmd
}

func (a *app) deadLetterListCommand() *cobra.Command {
	var look lookFlags
	cmd := &cobra.Command{
		Use:     "list QUEUE GROUP",
		Aliases: []string{"ls"},
		Short:   "List a group's dead letters and their reasons",
		Long: `List a group's dead letters in queue order. Text output shows SHARD/OFFSET, the key, the value and
the reason. Raw output is the value and a newline. JSON output is one object per message.`,
		Example: `  margay deadletter list emails mailers --count 20
  margay deadletter list emails mailers --prefix user/1/ --output json`,
		Args:              cobra.ExactArgs(2),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			options, err := look.options(cmd.Flags().Changed)
			if err != nil {
				return err
			}
			if err := checkGroupName(args[1]); err != nil {
				return err
			}
			return a.look(cmd.Context(), args[0], args[1], look.count, append(options, client.OfGroup(args[1]), client.InState(client.Dead)))
		},
	}
	look.define(cmd)
	return cmd
}

// ofDeadLetters requires IDs or --all, so that an omitted argument never selects everything.
func ofDeadLetters(args []string, all bool) error {
	switch {
	case all && len(args) > 2:
		return exit.Misuse("ID and --all cannot be used together")
	case !all && len(args) == 2:
		return exit.Misuse("no dead letter selected: give ID, or --all")
	}
	return nil
}

func (a *app) deadLetterRedriveCommand() *cobra.Command {
	var all bool
	var rate int
	cmd := &cobra.Command{
		Use:   "redrive QUEUE GROUP ID...|--all",
		Short: "Redeliver dead letters, resetting their attempt counts",
		Long: `Redeliver the dead letters given as SHARD/OFFSET, or all with --all, and print the count. Use --rate
to spread the deliveries over time, so that they do not overload the consumers.`,
		Example: `  margay deadletter redrive emails mailers 0/42
  margay deadletter redrive emails mailers --all --rate 10`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := ofDeadLetters(args, all); err != nil {
				return err
			}
			if rate < 0 || rate == 0 && cmd.Flags().Changed("rate") {
				return exit.Misuse("--rate %d: want at least 1 per second", rate)
			}
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				ids, err := q.messageIDs(ctx, args[2:])
				if err != nil {
					return err
				}
				n, err := g.Redrive(ctx, client.RedriveOptions{Messages: ids, Rate: rate})
				if err != nil {
					return err
				}
				return a.counted(q, g.Name(), "redriven", n, "dead letter", "queued for redelivery")
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "select all of the group's dead letters")
	cmd.Flags().IntVar(&rate, "rate", 0, "messages per second (default: all at once)")
	return cmd
}

func (a *app) deadLetterDiscardCommand() *cobra.Command {
	var all bool
	cmd := &cobra.Command{
		Use:   "discard QUEUE GROUP ID...|--all",
		Short: "Discard dead letters permanently",
		Example: `  margay deadletter discard emails mailers 0/42 1/7
  margay deadletter discard emails mailers --all`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := ofDeadLetters(args, all); err != nil {
				return err
			}
			return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
				ids, err := q.messageIDs(ctx, args[2:])
				if err != nil {
					return err
				}
				n, err := g.Discard(ctx, ids...)
				if err != nil {
					return err
				}
				return a.counted(q, g.Name(), "discarded", n, "dead letter", "discarded")
			})
		},
	}
	cmd.Flags().BoolVar(&all, "all", false, "select all of the group's dead letters")
	return a.Irreversible(cmd, func(args []string) string {
		if !all { // the user has named each one
			return ""
		}
		return "discards every dead letter of the group " + args[1]
	})
}

// counted prints how many messages an action affected.
func (a *app) counted(q *queued, group, verb string, n uint64, thing, done string) error {
	switch a.Format() {
	case output.JSON:
		v := map[string]any{"queue": q.full, verb: n}
		if group != "" {
			v["group"] = group
		}
		return a.JSON(v)
	case output.Raw:
		return a.Line("%d", n)
	case output.Text: // handled below
	}
	of := q.name
	if group != "" {
		of = group + " of " + of
	}
	is := "are"
	if n == 1 {
		is = "is"
	}
	return a.Line("%s of %s %s %s", human.Count(int(n), thing), a.Bold(of), is, done) //nolint:gosec // fewer than there are messages
}

// letterWords describes why a message is a dead letter.
func letterWords(m *client.QueueRecord) string {
	words := "dead"
	switch m.Reason {
	case client.DeadAttempts:
		words = fmt.Sprintf("failed %s", human.Count(m.Attempts, "time"))
	case client.DeadRejected:
		words = "rejected"
	case client.DeadExpired:
		words = "expired"
	}
	return words + because(m.Error)
}

func because(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + output.Show([]byte(reason))
}
