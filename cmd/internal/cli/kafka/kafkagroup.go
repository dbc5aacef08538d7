// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// kafkaScope holds what the kafka-group and kafka-transaction commands share. Their names and ids may
// contain slashes, so the namespace is a flag.
type kafkaScope struct {
	*app
	scope string
}

func (a *app) kafkaGroupCommand() *cobra.Command {
	k := &kafkaScope{app: a}
	return k.parent("kafka-group", "Inspect, reset and delete the consumer groups of Kafka clients",
		k.listCommand(), k.infoCommand(), k.resetCommand(), k.deleteCommand())
}

func (k *kafkaScope) parent(name, short string, children ...*cobra.Command) *cobra.Command {
	for _, cmd := range children {
		cmd.Flags().StringVar(&k.scope, "namespace", "", "NAMESPACE or TENANT/NAMESPACE that the Kafka clients log in to (default: the context's)")
	}
	return command.Parent(name, short, children...)
}

func (k *kafkaScope) run(cmd *cobra.Command, do func(c *control.Client, tenant, namespace string) error) error {
	if cmd.Flags().Changed("namespace") && k.scope == "" {
		return exit.Misuse("--namespace is empty: omit it to use the context's")
	}
	t, err := k.Conn.Target()
	if err != nil {
		return err
	}
	tenant, namespace := t.Tenant, t.Namespace
	if before, after, ok := strings.Cut(k.scope, "/"); ok {
		tenant, namespace = before, after
	} else if k.scope != "" {
		namespace = k.scope
	}
	if !control.ValidName(tenant) || !control.ValidName(namespace) {
		return exit.Misuse("--namespace %q: want NAMESPACE or TENANT/NAMESPACE, each %s", k.scope, control.NameRule)
	}
	return k.Conn.WithREST(func(c *control.Client) error { return do(c, tenant, namespace) })
}

// logsWithoutQueueGroup returns the logs in which a share group's queue group has been deleted.
func logsWithoutQueueGroup(g *control.KafkaGroup) (logs []string) {
	for _, o := range g.Offsets {
		if g.Protocol == control.KafkaProtocolShare && o.Offset == nil && o.Latest != nil {
			logs = append(logs, o.Log)
		}
	}
	return slices.Compact(logs) // the rows are in order
}

// kafkaState returns the state for text output. Kafka's own states describe only the membership.
func kafkaState(g *control.KafkaGroup) string {
	if len(logsWithoutQueueGroup(g)) > 0 {
		return "missing a queue group"
	}
	return g.State
}

func (k *kafkaScope) listCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "list",
		Aliases: []string{"ls"},
		Short:   "List the Kafka groups of a namespace with their lag",
		Example: "  margay kafka-group list\n  margay kafka-group list --namespace acme/prod --output json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
				all, incomplete, err := c.KafkaGroups(cmd.Context(), tenant, namespace)
				if err == nil {
					err = terminal.PrintItems(k.Terminal, all, "GROUP STATE MEMBERS LAG", func(g control.KafkaGroup) []any {
						if k.Format() == output.Raw { // it stays a number unless a shard did not respond
							g.LagIsLowerBound = false
						}
						if k.Format() == output.Text && g.Protocol == control.KafkaProtocolShare {
							g.State = kafkaState(&g) + " (share)"
						}
						return []any{human.Printable(g.Name), g.State, len(g.Members), human.KafkaLag(&g)}
					})
				}
				if err == nil && incomplete {
					return &exit.Error{Err: errors.New("the list is incomplete: a group coordinator did not respond"), Code: exit.Unreachable, Do: "check the brokers with `margay status`, and try again"}
				}
				return err
			})
		},
	}
}

func (k *kafkaScope) infoCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "info GROUP",
		Short:   "Show a Kafka group's members, and its offset and lag in each shard",
		Example: "  margay kafka-group info billing\n  margay kafka-group info billing --namespace prod --output json",
		Args:    kafkaGroupArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
				g, err := c.KafkaGroup(cmd.Context(), tenant, namespace, args[0])
				if err != nil {
					return err
				}
				return k.print(&g)
			})
		},
	}
}

// kafkaGroupArgs requires n arguments, of which the first names a group.
func kafkaGroupArgs(n int) cobra.PositionalArgs {
	return cobra.MatchAll(cobra.ExactArgs(n), func(_ *cobra.Command, args []string) error {
		if args[0] == "" {
			return exit.Misuse("the group's name is empty")
		}
		return nil
	})
}

func (k *kafkaScope) print(g *control.KafkaGroup) error {
	if k.Format() == output.JSON {
		return k.JSON(g)
	}
	if k.Format() == output.Text {
		err := k.Line("Kafka group %s is %s, with %s and a lag of %s", k.Bold(human.Printable(g.Name)), kafkaState(g), human.Count(len(g.Members), "member"), human.KafkaLag(g))
		if err == nil && g.MembersHidden {
			err = k.Line("Its members are left out, because this key lacks a grant on some of its logs")
		}
		if err == nil && g.Protocol == control.KafkaProtocolConsumer {
			err = k.Line("It uses group.protocol=consumer, so the brokers assign its partitions")
		}
		if err == nil && g.Protocol == control.KafkaProtocolShare {
			err = k.printShare(g)
		}
		if err == nil && g.Uncommitted > 0 {
			err = k.Line("Shards without a commit hold %s more, which it may have yet to read", human.Count(int(g.Uncommitted), "record"))
		}
		if err == nil && len(g.Members) > 0 {
			err = terminal.PrintItems(k.Terminal, g.Members, "MEMBER INSTANCE CLIENT HOST", func(m control.KafkaMember) []any {
				return []any{human.Printable(m.ID), human.Printable(m.InstanceID), human.Printable(m.ClientID), m.Host}
			})
		}
		if err != nil || len(g.Offsets) == 0 {
			return err
		}
	}
	known := func(n *int64) any {
		if n == nil {
			return ""
		}
		return *n
	}
	rows := g.Offsets
	if k.Format() == output.Text {
		rows = slices.Concat(rows, g.Unassigned)
	}
	return terminal.PrintItems(k.Terminal, rows, "LOG SHARD OFFSET LATEST LAG MEMBER", func(o control.KafkaOffset) []any {
		return []any{k.Conn.Shown(o.Log), o.Shard, known(o.Offset), known(o.Latest), known(o.Lag), human.Printable(o.Member)}
	})
}

func (k *kafkaScope) printShare(g *control.KafkaGroup) error {
	for _, log := range logsWithoutQueueGroup(g) {
		if err := k.Line("It gets no records from %s, which has no queue group %s: restart a consumer to create that", k.Conn.Shown(log), human.Printable(g.QueueGroup)); err != nil {
			return err
		}
	}
	return k.Line("It is a share group: `margay group info LOG %s` shows its settings and dead letters", human.Printable(g.QueueGroup))
}

func (k *kafkaScope) resetCommand() *cobra.Command {
	var r control.KafkaReset
	var shard uint32
	cmd := &cobra.Command{
		Use:   "reset GROUP POSITION",
		Short: "Move the offsets of a Kafka group whose consumers have stopped",
		Long: `Move a Kafka group to POSITION: earliest, latest, an offset (in one shard), a time such as
'2026-01-31 12:00', or a time relative to now such as -15m (write -- before it). Times refer to when
records were appended. Without --log, all logs in which the group has committed are reset.

The group must have no members, because they would overwrite the new offsets. With --create and
--log, a new group gets its offsets before its consumers first start.`,
		Example:     "  margay kafka-group reset billing earliest --dry-run\n  margay kafka-group reset billing 1200 --log orders --shard 2",
		Args:        kafkaGroupArgs(2),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			to, err := k.ParseStart(args[1])
			if err != nil {
				return exit.Misuse("%v", err)
			}
			if r.To, r.Shard = args[1], command.Given(cmd.Flags(), "shard", shard); to.Kind == control.StartAtTime {
				r.To = to.Time.Format(time.RFC3339Nano)
			}
			if cmd.Flags().Changed("log") && r.Log == "" {
				return exit.Misuse("--log is empty: omit it to reset all logs")
			}
			if r.Create && r.Log == "" {
				return exit.Misuse("--create needs --log, because a new group has committed in no log")
			}
			loss := ""
			if !r.DryRun && to.Kind != control.StartEarliest {
				loss = "skips any records before " + args[1] + " that the Kafka group " + human.Printable(args[0]) + " has not read"
			}
			return k.WithConsent(cmd, loss, func() error { return k.reset(cmd, args[0], r) })
		},
	}
	cmd.Flags().StringVar(&r.Log, "log", "", "reset only this log of the namespace, also if the group has not read it yet")
	cmd.Flags().Uint32Var(&shard, "shard", 0, "with --log: reset only this shard")
	cmd.Flags().BoolVar(&r.Create, "create", false, "with --log: create the group if it does not exist")
	cmd.Flags().BoolVar(&r.DryRun, "dry-run", false, "show the result, and change nothing")
	cmd.SetFlagErrorFunc(command.Dashed("a relative time", "margay kafka-group reset GROUP -- -15m"))
	terminal.AddYesFlag(cmd)
	return cmd
}

func (k *kafkaScope) reset(cmd *cobra.Command, group string, r control.KafkaReset) error {
	return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
		g, err := c.ResetKafkaGroup(cmd.Context(), tenant, namespace, group, r)
		if err != nil {
			return err
		}
		if r.DryRun {
			k.Note("dry run: nothing was changed")
		}
		return k.print(&g)
	})
}

func (k *kafkaScope) deleteCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:         "delete GROUP",
		Aliases:     []string{"rm"},
		Short:       "Delete a Kafka group whose consumers have stopped, and its offsets",
		Example:     "  margay kafka-group delete billing\n  margay kafka-group delete billing --namespace acme/prod",
		Args:        kafkaGroupArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			return k.run(cmd, func(c *control.Client, tenant, namespace string) error {
				if err := c.DeleteKafkaGroup(cmd.Context(), tenant, namespace, args[0]); err != nil {
					return err
				}
				return k.PrintOutcome(map[string]any{"deleted": args[0]}, args[0], "Kafka group "+k.Bold(human.Printable(args[0]))+" and its offsets were deleted")
			})
		},
	}
	return k.Irreversible(cmd, func(args []string) string {
		return "deletes the offsets of the Kafka group " + human.Printable(args[0])
	})
}
