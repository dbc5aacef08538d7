// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/wire/code"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

const (
	movePoll = 200 * time.Millisecond
	// moveReportGap is the shortest time between two lines of progress.
	moveReportGap = 2 * time.Second
	// moveOutage is how long a wait for moves outlasts a control plane that does not respond.
	moveOutage = time.Minute
)

// awaitMoves polls until no shard remains, and reports progress on standard error.
func (a *app) awaitMoves(ctx context.Context, poll func() (remaining int, moves []control.MoveDocument, err error)) error {
	var reported string
	var responded time.Time
	for reportedAt := time.Now(); ; {
		remaining, moves, err := poll()
		line := human.Count(remaining, "shard") + " to go"
		switch {
		case (errors.Is(err, code.Unavailable) || errors.Is(err, code.Timeout)) && time.Since(responded) < moveOutage:
			line = "waiting for the control plane to respond"
		case err != nil || remaining == 0:
			return err
		case len(moves) > 0:
			line += fmt.Sprintf("; %s shard %d: %s", a.Conn.Shown(moves[0].Log), moves[0].Shard, moveStatus(moves[0]))
		}
		if err == nil {
			responded = time.Now()
		}
		if line != reported && time.Since(reportedAt) >= moveReportGap {
			a.Warn("%s", line)
			reported, reportedAt = line, time.Now()
		}
		if !wait.Sleep(ctx, movePoll) {
			return &exit.Error{Err: ctx.Err(), Data: "the moves continue", Do: "follow them with `margay move list`"}
		}
	}
}

// awaitListed waits until no listed move satisfies f.
func (a *app) awaitListed(ctx context.Context, c *control.Client, f func(control.MoveDocument) bool) error {
	return a.awaitMoves(ctx, func() (int, []control.MoveDocument, error) {
		moves, err := c.Moves(ctx)
		moves = slices.DeleteFunc(moves, func(m control.MoveDocument) bool { return !f(m) })
		return len(moves), moves, err
	})
}

func moveStatus(m control.MoveDocument) string {
	if m.Total > 0 {
		return fmt.Sprintf("%s (%d of %d batches)", m.Waiting, m.Copied, m.Total)
	}
	return cmp.Or(m.Waiting, "finishing")
}

func parseShardNumber(s string) (uint32, error) {
	n, err := strconv.ParseUint(s, 10, 32)
	if err != nil {
		return 0, exit.Misuse("shard %q: want a number from `margay shard list`", s)
	}
	return uint32(n), nil
}

func (a *app) moveCommand() *cobra.Command {
	return command.Parent("move", "Follow or cancel the moves of shards between brokers", a.Conn.OnCluster(&cobra.Command{
		Use:     "list",
		Short:   "List the running and pending moves, and what each waits for",
		Example: "  margay move list\n  margay move list --output json",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		moves, err := c.Client.Moves(ctx)
		if err != nil {
			return err
		}
		return terminal.PrintItems(a.Terminal, moves, "LOG SHARD REASON STATE FROM TO LEADER WAITING", func(m control.MoveDocument) []any {
			return []any{a.Conn.Shown(m.Log), m.Shard, m.Reason, m.State, strings.Join(m.From, ","), strings.Join(m.To, ","), m.Leader, moveStatus(m)}
		})
	}), a.moveWaitCommand(), a.moveCancelCommand())
}

func (a *app) moveWaitCommand() *cobra.Command {
	var all bool
	cmd := a.Conn.OnCluster(&cobra.Command{
		Use:   "wait",
		Short: "Wait until healing, drains and other moves have finished",
		Long: `Wait until no move is running or pending, and report progress on standard error. The moves of a
rebalance count only with --all.`,
		Example: "  margay move wait\n  margay move wait --all",
		Args:    cobra.NoArgs,
	}, func(ctx context.Context, c connect.Call) error {
		counts := func(m control.MoveDocument) bool { return all || m.Reason != control.MoveRebalance }
		if err := a.awaitListed(ctx, c.Client, counts); err != nil {
			return err
		}
		return a.PrintOutcome(map[string]any{"remaining": 0}, "0", "the moves are complete")
	})
	cmd.Flags().BoolVar(&all, "all", false, "also wait for a rebalance")
	return cmd
}

func (a *app) moveCancelCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "cancel LOG SHARD",
		Short: "Return a moving shard to its earlier replicas",
		Long: `Return a moving shard to its earlier replicas. If the move is part of a rebalance, that rebalance
starts no further moves. Healing cannot be cancelled. To stop a drain, use ` + "`margay node drain --cancel`.",
		Example:     "  margay move cancel orders 0\n  margay move cancel orders 0 --output json",
		Args:        cobra.ExactArgs(2),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			shard, err := parseShardNumber(args[1])
			if err != nil {
				return err
			}
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				if err := c.CancelMove(cmd.Context(), tenant, namespace, name, shard); err != nil {
					return err
				}
				document := map[string]any{"log": control.FullName(tenant, namespace, name), "shard": shard, "cancelled": true}
				return a.PrintOutcome(document, args[1], fmt.Sprintf("cancelled the move of %s shard %d", a.Conn.Shown(name), shard))
			})
		},
	}
}

func (a *app) shardMoveCommand() *cobra.Command {
	var r control.MoveRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "move LOG SHARD",
		Short: "Move a replica of a shard, or its leadership, to another broker",
		Long: `Move a replica of a shard, or its leadership, while the shard stays in service. The old replica is
deleted after the new one has caught up. A later rebalance may move the shard again.`,
		Example:     "  margay shard move orders 0 --from b1 --to b4 --wait\n  margay shard move orders 0 --leader b2",
		Args:        cobra.ExactArgs(2),
		Annotations: command.Writes(),
		RunE: func(cmd *cobra.Command, args []string) error {
			shard, err := parseShardNumber(args[1])
			if err != nil {
				return err
			}
			if r.To == "" && (r.From != "" || r.Leader == "") {
				return exit.Misuse("give --to to move a copy, or only --leader to move the leadership")
			}
			return a.Conn.WithLog(args[0], func(c *control.Client, tenant, namespace, name string) error {
				m, err := c.MoveShard(cmd.Context(), tenant, namespace, name, shard, r)
				if err == nil && wait {
					err = a.awaitShardMove(cmd.Context(), c, m, tenant, namespace, name)
					m.State, m.Waiting = control.MoveDone, ""
				}
				if err != nil {
					return err
				}
				verb := "is moving to"
				if m.State == control.MoveDone {
					verb = "is on"
				}
				return a.PrintOutcome(m, m.State, fmt.Sprintf("%s shard %d %s %s", a.Conn.Shown(name), shard, verb, placementText(m.To, m.Leader)))
			})
		},
	}
	cmd.Flags().StringVar(&r.From, "from", "", "broker that loses its replica; optional if the shard has only one")
	cmd.Flags().StringVar(&r.To, "to", "", "broker that receives the replica")
	cmd.Flags().StringVar(&r.Leader, "leader", "", "broker that should lead the shard")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the move has finished")
	return cmd
}

// awaitShardMove waits for a move to end, and fails if it was cancelled or redirected.
func (a *app) awaitShardMove(ctx context.Context, c *control.Client, m control.MoveDocument, tenant, namespace, name string) error {
	err := a.awaitListed(ctx, c, func(o control.MoveDocument) bool {
		return o.Log == m.Log && o.Shard == m.Shard && o.State == control.MoveRunning
	})
	if err != nil {
		return err
	}
	shards, err := c.Shards(ctx, tenant, namespace, name)
	for _, s := range shards {
		if s.Shard == m.Shard && (!slices.Equal(s.Replicas, m.To) || (m.Leader != "" && s.Leader != m.Leader)) {
			return &exit.Error{
				Err:  code.New(code.Conflict, "the move did not end as requested"),
				Data: "the shard is on " + placementText(s.Replicas, s.Leader), Do: "see `margay event list` for the cause",
			}
		}
	}
	return err
}

func placementText(replicas []string, leader string) string {
	if leader == "" {
		return strings.Join(replicas, ",")
	}
	return strings.Join(replicas, ",") + ", led by " + leader
}
