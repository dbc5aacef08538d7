// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
)

func (a *app) drainCommand() *cobra.Command {
	var wait, cancel bool
	cmd := &cobra.Command{
		Use:   "drain NAME",
		Short: "Move every replica off a broker",
		Long: `Move every replica off a broker, and keep new ones away from it until the drain is cancelled.
The broker may be down. The drain is refused if too few brokers would remain for a log's replicas.

A restart needs no drain: on SIGTERM, a broker hands its leaderships over by itself.`,
		Example:     "  margay node drain b1 --wait\n  margay node drain b1 --cancel",
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			if wait && cancel {
				return exit.Misuse("give either --wait or --cancel")
			}
			return a.withNodeName(args[0], func(c *control.Client, node string) error {
				if !cancel {
					return a.drainNode(cmd.Context(), c, node, wait)
				}
				if err := c.CancelDrain(cmd.Context(), node); err != nil {
					return err
				}
				return a.PrintOutcome(map[string]any{"node": node, "draining": false}, node, node+" accepts copies again")
			})
		},
	}
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the broker is empty, and report progress")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "stop the drain and let the broker hold replicas again")
	return cmd
}

func (a *app) withNodeName(node string, do func(*control.Client, string) error) error {
	if !control.ValidName(node) {
		return exit.Misuse("broker %.100q is not a valid name: %s", node, control.NameRule)
	}
	return a.Conn.WithREST(func(c *control.Client) error { return do(c, node) })
}

func (a *app) drainNode(ctx context.Context, c *control.Client, node string, wait bool) error {
	d, err := c.DrainNode(ctx, node)
	if err == nil && wait {
		err = a.awaitMoves(ctx, func() (_ int, _ []control.MoveDocument, err error) {
			if d, err = c.DrainProgress(ctx, node); err == nil && !d.Draining {
				err = &exit.Error{Err: code.New(code.Conflict, "the drain of %s was cancelled", node), Data: "some copies may have moved"}
			}
			return d.Remaining, d.Moves, err
		})
	}
	if err != nil {
		return err
	}
	text := node + " is drained and can be removed"
	if d.Remaining > 0 {
		text = fmt.Sprintf("draining %s from %s; see `margay move list`", human.Count(d.Remaining, "shard"), node)
	}
	return a.PrintOutcome(d, strconv.Itoa(d.Remaining), text)
}

func (a *app) nodeRemoveCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "remove NAME",
		Aliases: []string{"rm"},
		Short:   "Remove a broker that is drained or down",
		Long: `Remove a broker permanently. If it is running, it must be drained, and it then exits. If it is down,
its replicas are rebuilt on other brokers. The removal is refused if a shard would lose its majority
or its last replica. The name can join again, but only with an empty data directory.

The other nodes end their connections to a joined node, and the API key in its data directory is
revoked. That key is kept if this command uses it, or if it has been used from another host.`,
		Example:     "  margay node remove b1\n  margay node remove b1 --output json",
		Args:        cobra.ExactArgs(1),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.withNodeName(args[0], func(c *control.Client, node string) error {
				removal, err := c.RetireNode(cmd.Context(), node)
				if errors.Is(err, code.OutcomeUnknown) {
					return &exit.Error{Err: err, Do: "see `margay event list`, which shows the removal and whether it kept the node's API key"}
				}
				if err != nil {
					return err
				}
				return a.printRemoval(node, removal.Keys)
			})
		},
	}
}

func (a *app) printRemoval(node string, keys []control.NodeKey) error {
	document, lines := map[string]any{"node": node, "removed": true}, []string{"removed " + node}
	if len(keys) > 0 {
		document["keys"] = keys
		lines = append(lines, "the other nodes end their connections to it, and refuse new ones")
	}
	for _, k := range keys {
		if k.Revoked {
			lines = append(lines, "revoked its API key "+k.Name)
			continue
		}
		lines = append(lines,
			fmt.Sprintf("kept the API key %s, because %s", k.Name, k.Reason),
			"to replace it, give its users a new key, and then revoke it:",
			fmt.Sprintf("  margay key create %s-new --grant '*:*/*/*' --expires-in 0 --context-out %[1]s-new.yaml", k.Name),
			fmt.Sprintf("  margay --context %s-new.yaml key revoke %[1]s", k.Name))
	}
	if err := a.PrintOutcome(document, node, lines[0]); err != nil {
		return err
	}
	// Scripts read the name from standard output, and must not miss that a key was kept.
	for _, line := range lines[1:] {
		a.Warn("%s", line)
	}
	return nil
}

func (a *app) rebalanceCommand() *cobra.Command {
	var wait bool
	cmd := a.Conn.OnCluster(&cobra.Command{
		Use:         "rebalance",
		Short:       "Spread replicas and leaders evenly now, even if automatic rebalancing is off",
		Example:     "  margay node rebalance\n  margay node rebalance --wait",
		Args:        cobra.NoArgs,
		Annotations: command.Writes(),
	}, func(ctx context.Context, c connect.Call) error {
		state, err := control.MoveRunning, c.Client.Rebalance(ctx)
		if err == nil && wait {
			state, err = control.MoveDone, a.awaitListed(ctx, c.Client, func(control.MoveDocument) bool { return true })
		}
		if err != nil {
			return err
		}
		return a.PrintOutcome(map[string]any{"state": state}, state, "the rebalance is "+state)
	})
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until all moves have finished, and report progress")
	return cmd
}
