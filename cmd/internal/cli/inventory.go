// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/server"
	"margay.dev/cmd/internal/output"
	"margay.dev/wire/control"
)

// withREST runs a command that needs only the REST API.
func (a *app) withREST(do func(*control.Client) error) error {
	t, err := a.Target()
	if err != nil {
		return err
	}
	c, err := a.REST(t)
	if err != nil {
		return err
	}
	defer c.Close()
	return command.Reached(do(c), t.HTTP)
}

// printItems prints a table, one JSON object a line, or the table's rows separated by tabs.
func printItems[T any](a *app, items []T, header string, row func(T) []any) (err error) {
	var rows [][]string
	for _, item := range items {
		var cells []string
		for _, v := range row(item) {
			cells = append(cells, cmp.Or(fmt.Sprint(v), "-"))
		}
		switch a.Format() {
		case output.JSON:
			err = a.JSON(item)
		case output.Raw:
			err = a.Raw([]byte(strings.Join(cells, "\t")))
		case output.Text:
			rows = append(rows, cells)
		}
		if err != nil {
			return err
		}
	}
	if a.Format() != output.Text {
		return nil
	}
	return a.Table(strings.Fields(header), rows)
}

func parentCommand(use, short string, children ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Example: children[0].Example, Args: cobra.ArbitraryArgs, RunE: command.Group}
	cmd.AddCommand(children...)
	return cmd
}

func (a *app) shardCommand() *cobra.Command {
	return parentCommand("shard", "Inspect, move and recover shards", &cobra.Command{
		Use:   "list LOG",
		Short: "List the shards of a stream, cache or queue",
		Long: `List each shard's leader, generation (leader epoch), replicas and state:

  online            served, with every copy up to date
  under-replicated  served, but a copy is missing, lost, unreachable or lagging
  opening           the leader does not serve it yet
  electing          the replicas are voting for a leader
  unavailable       not served until a broker returns or is repaired`,
		Example: "  margay shard list orders\n  margay shard list orders --output json",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				shards, err := c.Shards(cmd.Context(), tenant, namespace, name)
				if err != nil {
					return err
				}
				return printItems(a, shards, "SHARD LEADER GENERATION REPLICAS STATE REASON", func(s control.ShardDocument) []any {
					return []any{s.Shard, s.Leader, s.Generation, strings.Join(s.Replicas, ","), s.State, s.Reason}
				})
			})
		},
	}, a.shardVerifyCommand(), a.shardMoveCommand(), a.promoteCommand(), a.orphansCommand(), a.attachCommand(), a.dropCommand())
}

func (a *app) nodeCommand() *cobra.Command {
	return parentCommand("node", "List, invite, drain, remove and rebalance brokers", &cobra.Command{
		Use:     "list",
		Short:   "List the brokers with their state and load",
		Example: "  margay node list\n  margay node list --output json",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withREST(func(c *control.Client) error {
				nodes, err := c.Nodes(cmd.Context())
				if err != nil {
					return err
				}
				return a.printBrokers(nodes)
			})
		},
	}, a.inviteCommand(), a.drainCommand(), a.nodeRemoveCommand(), a.rebalanceCommand(), server.RecoverCommand(a.App))
}

func (a *app) printBrokers(nodes []control.NodeDocument) error {
	return printItems(a, nodes, "NAME STATE ADDRESS RACK LEADS COPIES REASON", func(n control.NodeDocument) []any {
		if n.Voter {
			n.State += ",voter"
		}
		if n.Draining {
			n.State += ",draining"
		}
		return []any{n.Name, n.State, n.Address, n.Rack, n.Leads, n.Copies, n.Reason}
	})
}

func (a *app) eventCommand() *cobra.Command {
	var after uint64
	list := &cobra.Command{
		Use:     "list",
		Short:   "List the latest registrations, elections, moves, losses and restores",
		Example: "  margay event list\n  margay event list --after 120",
		Args:    cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return a.withREST(func(c *control.Client) error {
				events, err := c.Events(cmd.Context(), after)
				if err != nil {
					return err
				}
				return printItems(a, events, "ID TIME KIND SUBJECT MESSAGE", func(e control.Event) []any {
					subject := cmp.Or(a.Shown(e.Log), e.Node)
					if e.Shard != nil {
						subject = fmt.Sprintf("%s shard %d generation %d", a.Shown(e.Log), *e.Shard, e.Generation)
					}
					return []any{e.ID, e.Time.Format(time.RFC3339), e.Kind, subject, e.Message}
				})
			})
		},
	}
	list.Flags().Uint64Var(&after, "after", 0, "list only events with a greater id")
	return parentCommand("event", "Inspect the cluster's timeline", list)
}
