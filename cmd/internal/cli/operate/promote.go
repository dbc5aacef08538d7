// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) promoteCommand() *cobra.Command {
	var r control.PromoteRequest
	cmd := &cobra.Command{
		Use:   "promote LOG [SHARD...]",
		Short: "Restart shards that have lost their majority, accepting the loss of records",
		Long: `Restart a shard from the best surviving replica, or empty if there is none. Acknowledged records that
this replica lacks are lost, and subscribers that had read them get a gap. Without SHARD, the command
covers every unavailable shard of the log.

Without --force, it only states what would be lost, and exits with code 4. It is refused while a
majority of the replicas is up. Stop the other brokers first: if they are only cut off, they keep
acknowledging writes, which later move to lost/. A warning names them.`,
		Example:     "  margay shard promote orders\n  margay shard promote orders 0 --node b1 --force",
		Args:        cobra.MinimumNArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			shards := make([]uint32, len(args)-1)
			for i := range shards {
				if shards[i], err = parseShardNumber(args[i+1]); err != nil {
					return err
				}
			}
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				all, err := c.Shards(cmd.Context(), tenant, namespace, name)
				if err != nil {
					return err
				}
				for _, s := range all {
					if len(args) == 1 && s.State == control.ShardUnavailable {
						shards = append(shards, s.Shard)
					}
				}
				if len(shards) == 0 {
					return code.New(code.Conflict, "no shard of %s is unavailable", name)
				}
				nodes, err := c.Nodes(cmd.Context())
				if err != nil {
					return err
				}
				if silent := silentHolders(all, shards, nodes); len(silent) > 0 {
					a.Warn("warning: stop %s first, unless that is done. Brokers that are only cut off "+
						"keep acknowledging writes, which later move to lost/ and are never served.", strings.Join(silent, ", "))
				}
				return a.promote(shards, r.Force, func(shard uint32) (control.Promotion, error) {
					return c.PromoteShard(cmd.Context(), tenant, namespace, name, shard, r)
				})
			})
		},
	}
	cmd.Flags().StringVar(&r.Node, "node", "", "broker to promote (default: the live replica with the most recent log)")
	cmd.Flags().BoolVar(&r.Force, "force", false, "accept the loss")
	return cmd
}

// silentHolders returns the brokers that hold one of the chosen shards and send no heartbeats. The
// control plane cannot tell whether they are stopped or cut off.
func silentHolders(all []control.ShardDocument, chosen []uint32, nodes []control.NodeDocument) (names []string) {
	for _, n := range nodes {
		holds := func(s control.ShardDocument) bool {
			return s.State == control.ShardUnavailable && slices.Contains(chosen, s.Shard) && slices.Contains(s.Replicas, n.Name)
		}
		if n.State == control.NodeDown && slices.ContainsFunc(all, holds) {
			names = append(names, n.Name)
		}
	}
	return names
}

func (a *app) promote(shards []uint32, force bool, send func(uint32) (control.Promotion, error)) error {
	text := "%s shard %d: promoting %s would lose %s"
	if force {
		text = "%s shard %d: promoted %s, which loses %s"
	}
	for i, shard := range shards {
		p, err := send(shard)
		if err == nil {
			err = a.PrintOutcome(p, p.Node, fmt.Sprintf(text, a.Conn.Shown(p.Log), shard, p.Node, p.Loses))
		}
		if err != nil && force && i > 0 {
			return &exit.Error{Err: err, Data: fmt.Sprintf("shards %v were promoted before this failure", shards[:i])}
		} else if err != nil {
			return err
		}
	}
	if !force {
		return &exit.Error{
			Err: code.New(code.Conflict, "nothing was promoted"),
			Do:  "make sure that the brokers that are down are stopped, then repeat the command with --force to accept the loss",
		}
	}
	return nil
}
