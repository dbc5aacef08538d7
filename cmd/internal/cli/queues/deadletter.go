// SPDX-License-Identifier: Apache-2.0

package queues

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/client"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire"
)

func (a *app) deadLetterCommand() *cobra.Command {
	return command.ParentOf(&cobra.Command{
		Use:   "deadletter",
		Short: "List, redeliver or discard a group's dead letters",
		Long: `A message becomes a dead letter of a group if its last attempt fails or a consumer rejects it. With
--dead-letter-expired on the group, expired messages do too. A dead letter stays in the queue, with
its reason, until it is redriven or discarded.`,
		Example: `  margay deadletter list emails mailers
  margay deadletter redrive emails mailers --error SMTP --rate 10`,
	}, a.records.Decodable(a.deadLetterListCommand()), a.deadLetterRedriveCommand(), a.deadLetterDiscardCommand())
}

// letterFlags select dead letters.
type letterFlags struct {
	lookFlags
	errorText string
}

func (f *letterFlags) define(cmd *cobra.Command) {
	f.lookFlags.define(cmd)
	cmd.Flags().StringVar(&f.errorText, "error", "", "only dead letters whose error, or else reason, contains this text, in any case")
}

func (f *letterFlags) options(given func(flag string) bool) ([]client.FindOption, error) {
	options, err := f.lookFlags.options(given)
	return append(options, client.WithError(f.errorText)), err
}

func (a *app) deadLetterListCommand() *cobra.Command {
	var look letterFlags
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

// letterSelection is the flags of a command that changes dead letters.
type letterSelection struct {
	letterFlags
	all bool
}

func (s *letterSelection) define(cmd *cobra.Command) {
	s.letterFlags.define(cmd)
	cmd.Flags().BoolVar(&s.all, "all", false, "select all of the group's dead letters that pass the filters")
}

// check requires IDs, a filter or --all, so that an omitted argument never selects everything.
func (s *letterSelection) check(cmd *cobra.Command, ids []string) (filtered bool, _ error) {
	filters := []string{"key", "prefix", "pattern", "header", "error", "count"}
	for _, name := range filters {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" { // probably an unset variable
			return false, exit.Misuse("--%s is empty: to select every dead letter, use only --all", name)
		}
	}
	filtered = slices.ContainsFunc(filters, cmd.Flags().Changed)
	switch {
	case len(ids) > 0 && s.all:
		return false, exit.Misuse("ID and --all cannot be used together")
	case len(ids) > 0 && filtered:
		return false, exit.Misuse("ID and a filter cannot be used together")
	case len(ids) == 0 && !s.all && !filtered:
		return false, exit.Misuse("no dead letter selected: give ID, a filter such as --error, or --all")
	}
	return filtered, nil
}

// matching returns the dead letters that pass the filters. It fails if a shard is unavailable.
func (s *letterSelection) matching(ctx context.Context, g *client.Group, options []client.FindOption) ([]client.MessageID, error) {
	var ids []client.MessageID
	for m, err := range g.DeadLetters(ctx, options...) {
		if err != nil {
			return nil, err
		}
		ids = append(ids, m.ID())
		if len(ids) == s.count {
			break
		}
	}
	return ids, nil
}

// letterChange is what a command does with the selected dead letters.
type letterChange struct {
	verb, done string // see [app.counted]
	discards   bool   // needs consent, unless the user has named each dead letter
	// apply gets no ids only for --all without a filter.
	apply func(ctx context.Context, g *client.Group, ids []client.MessageID) (uint64, error)
}

// loss returns the text for [terminal.Terminal.WithConsent].
func (c letterChange) loss(letters, group string) string {
	if !c.discards {
		return ""
	}
	return "discards " + letters + " of the group " + group
}

func (a *app) changeLetters(cmd *cobra.Command, args []string, s *letterSelection, c letterChange) error {
	filtered, err := s.check(cmd, args[2:])
	if err != nil {
		return err
	}
	if filtered {
		return a.changeMatchingLetters(cmd, args, s, c)
	}
	change := func() error {
		return a.withGroup(cmd, args, func(ctx context.Context, q *queued, g *client.Group) error {
			ids, err := q.messageIDs(ctx, args[2:])
			if err != nil {
				return err
			}
			n, err := c.apply(ctx, g, ids)
			if err != nil {
				return err
			}
			return a.counted(q, g.Name(), c.verb, n, "dead letter", c.done)
		})
	}
	if !s.all {
		return change()
	}
	return a.WithConsent(cmd, c.loss("every dead letter", args[1]), change)
}

// changeMatchingLetters sends the ids that it has counted, so that a later dead letter stays.
func (a *app) changeMatchingLetters(cmd *cobra.Command, args []string, s *letterSelection, c letterChange) error {
	options, err := s.options(cmd.Flags().Changed)
	if err != nil {
		return err
	}
	// The timeout of withGroup would include the whole listing, and the wait for consent.
	return a.withGroup(cmd, args, func(_ context.Context, q *queued, g *client.Group) error {
		ids, err := s.matching(cmd.Context(), g, options)
		if err != nil {
			return err
		}
		if len(ids) == 0 { // with --all, apply would change all
			return a.counted(q, g.Name(), c.verb, 0, "dead letter", c.done)
		}
		return a.WithConsent(cmd, c.loss(human.Count(len(ids), "dead letter"), g.Name()), func() error {
			responses := 1 + len(ids)/wire.MaxCommandOffsets
			ctx, cancel := context.WithTimeout(cmd.Context(), time.Duration(responses)*a.Global.Timeout)
			defer cancel()
			n, err := c.apply(ctx, g, ids)
			if err != nil {
				return err
			}
			return a.counted(q, g.Name(), c.verb, n, "dead letter", c.done)
		})
	})
}

func (a *app) deadLetterRedriveCommand() *cobra.Command {
	var selection letterSelection
	var rate int
	cmd := &cobra.Command{
		Use:   "redrive QUEUE GROUP ID...|FILTER...|--all",
		Short: "Redeliver dead letters, resetting their attempt counts",
		Long: `Redeliver the dead letters given as SHARD/OFFSET, those that 'margay deadletter list' shows with the
same filters, or all with --all. Print the count. Use --rate to spread the deliveries over time, so
that they do not overload the consumers.`,
		Example: `  margay deadletter redrive emails mailers 0/42
  margay deadletter redrive emails mailers --error SMTP --prefix user/
  margay deadletter redrive emails mailers --all --rate 10`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			if rate < 0 || (rate == 0 && cmd.Flags().Changed("rate")) {
				return exit.Misuse("--rate %d: want at least 1 per second", rate)
			}
			return a.changeLetters(cmd, args, &selection, letterChange{
				verb: "redriven", done: "queued for redelivery",
				apply: func(ctx context.Context, g *client.Group, ids []client.MessageID) (uint64, error) {
					return g.Redrive(ctx, client.RedriveOptions{Messages: ids, All: selection.all && len(ids) == 0, Rate: rate})
				},
			})
		},
	}
	selection.define(cmd)
	cmd.Flags().IntVar(&rate, "rate", 0, "messages per second (default: all at once)")
	return cmd
}

func (a *app) deadLetterDiscardCommand() *cobra.Command {
	var selection letterSelection
	cmd := &cobra.Command{
		Use:   "discard QUEUE GROUP ID...|FILTER...|--all",
		Short: "Discard dead letters permanently",
		Long: `Discard the dead letters given as SHARD/OFFSET, those that 'margay deadletter list' shows with the
same filters, or all with --all. Print the count. With a filter, the question gives the number of
matches, and a dead letter that arrives after it stays.`,
		Example: `  margay deadletter discard emails mailers 0/42 1/7
  margay deadletter discard emails mailers --error expired
  margay deadletter discard emails mailers --all`,
		Args:              cobra.MinimumNArgs(2),
		Annotations:       command.Writes(),
		ValidArgsFunction: a.completeGroups,
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.changeLetters(cmd, args, &selection, letterChange{
				verb: "discarded", done: "discarded", discards: true,
				apply: func(ctx context.Context, g *client.Group, ids []client.MessageID) (uint64, error) {
					if selection.all && len(ids) == 0 {
						return g.DiscardAll(ctx)
					}
					return g.Discard(ctx, ids...)
				},
			})
		},
	}
	selection.define(cmd)
	terminal.AddYesFlag(cmd)
	return cmd
}

// counted prints how many messages an action affected.
func (a *app) counted(q *queued, group, verb string, n uint64, thing, done string) error {
	document, of := map[string]any{"queue": q.full, verb: n}, q.name
	if group != "" {
		document["group"] = group
		of = group + " of " + of
	}
	is := "are"
	if n == 1 {
		is = "is"
	}
	text := fmt.Sprintf("%s of %s %s %s", human.Count(int(n), thing), a.Bold(of), is, done) //nolint:gosec // fewer than there are messages
	return a.PrintOutcome(document, human.Digits(n), text)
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
