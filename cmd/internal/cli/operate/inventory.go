// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/wire/control"
)

func (a *app) shardCommand() *cobra.Command {
	return command.Parent("shard", "Inspect, move and recover shards", &cobra.Command{
		Use:   "list LOG",
		Short: "List the shards of a stream, cache or queue",
		Long: `List each shard's leader, generation (leader epoch), replicas and state:

  online            served, with every replica up to date
  under-replicated  served, but a replica is missing, lost, unreachable or lagging
  opening           the leader does not serve it yet
  electing          the replicas are voting for a leader
  unavailable       not served until a broker returns or is repaired`,
		Example: "  margay shard list orders\n  margay shard list orders --output json",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				shards, err := c.Shards(cmd.Context(), tenant, namespace, name)
				if err != nil {
					return err
				}
				return terminal.PrintItems(a.Terminal, shards, "SHARD LEADER GENERATION REPLICAS STATE REASON", func(s control.ShardDocument) []any {
					return []any{s.Shard, s.Leader, s.Generation, strings.Join(s.Replicas, ","), s.State, s.Reason}
				})
			})
		},
	}, a.shardVerifyCommand(), a.shardMoveCommand(), a.promoteCommand(), a.orphansCommand(), a.attachCommand(), a.dropCommand())
}

func (a *app) nodeCommand() *cobra.Command {
	return command.Parent("node", "List, invite, drain, remove and rebalance brokers", a.Conn.OnCluster(&cobra.Command{
		Use:     "list",
		Short:   "List the brokers with their state and load",
		Example: "  margay node list\n  margay node list --output json",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		nodes, err := c.Client.Nodes(ctx)
		if err != nil {
			return err
		}
		return a.printBrokers(nodes)
	}), a.inviteCommand(), a.drainCommand(), a.nodeRemoveCommand(), a.rebalanceCommand())
}

func (a *app) printBrokers(nodes []control.NodeDocument) error {
	return terminal.PrintItems(a.Terminal, nodes, "NAME STATE ADDRESS RACK LEADS COPIES REASON", func(n control.NodeDocument) []any {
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
	list := a.Conn.OnCluster(&cobra.Command{
		Use:     "list",
		Short:   "List the latest registrations, outages, elections, moves, losses and restores",
		Example: "  margay event list\n  margay event list --after 120",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		events, err := c.Client.Events(ctx, after)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, events, "ID TIME KIND SUBJECT MESSAGE", func(e control.Event) []any {
			subject := cmp.Or(a.Conn.Shown(e.Log), e.Node)
			if e.Shard != nil {
				subject = fmt.Sprintf("%s shard %d generation %d", a.Conn.Shown(e.Log), *e.Shard, e.Generation)
			}
			return []any{e.ID, e.Time.Format(time.RFC3339), e.Kind, subject, e.Message}
		})
	})
	list.Flags().Uint64Var(&after, "after", 0, "list only events with a greater id")
	return command.Parent("event", "Inspect the cluster's timeline", list)
}
