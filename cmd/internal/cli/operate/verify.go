// SPDX-License-Identifier: Apache-2.0

package operate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/cli/connect"
	"margay.dev/cmd/internal/cli/human"
	"margay.dev/cmd/internal/cli/terminal"
	"margay.dev/cmd/internal/exit"
	"margay.dev/transfer/copies"
	"margay.dev/wire/control"
)

func (a *app) shardVerifyCommand() *cobra.Command {
	wait := 10 * time.Second
	cmd := &cobra.Command{
		Use:   "verify LOG",
		Short: "Check that all replicas of a log are present, intact and equal",
		Long: `Have the brokers read every replica of each shard, and compare the committed batches. Clients keep
working meanwhile. The exit code is 0 only if all replicas are present and agree, and 4 if one is
lost, unreachable, lagging, damaged or different. A cluster replaces a damaged replica by itself.

The command needs all permissions on the cluster.`,
		Example: "  margay shard verify orders\n  margay shard verify orders --wait 5m --output json",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.Conn.WithCopies(wait, func(t *connect.Target, c *copies.Client) error {
				tenant, namespace, name, err := t.FullName(args[0])
				if err != nil {
					return err
				}
				l, shards, err := c.Find(cmd.Context(), tenant, namespace, name)
				if err != nil {
					return connect.Reached(err, t.HTTP)
				}
				return a.verifyShards(cmd.Context(), c, l, shards)
			})
		},
	}
	cmd.Flags().Var((*command.Duration)(&wait), "wait", "time allowed for a replica to return or catch up")
	return cmd
}

func (a *app) verifyShards(
	ctx context.Context, c *copies.Client, l *control.Log, shards []control.ShardDocument,
) error {
	var done atomic.Int64
	stop := a.LongProgress(func() string {
		return fmt.Sprintf("compared %d of %d shards", done.Load(), len(shards))
	})
	verdicts := make([]copies.Verdict, len(shards))
	var g errgroup.Group
	g.SetLimit(4)
	for i, s := range shards {
		g.Go(func() error {
			verdicts[i] = c.Verify(ctx, l, s)
			done.Add(1)
			return ctx.Err()
		})
	}
	err := g.Wait()
	stop()
	if err != nil {
		return err
	}
	err = terminal.PrintItems(a.Terminal, verdicts, "SHARD REPLICAS BATCHES RESULT", func(v copies.Verdict) []any {
		return []any{v.Shard, strings.Join(v.Replicas, ","), v.Batches, cmp.Or(v.Problem, "ok")}
	})
	failed := slices.DeleteFunc(verdicts, func(v copies.Verdict) bool { return v.OK })
	if err != nil || len(failed) == 0 {
		return err
	}
	return &exit.Error{
		Err:  fmt.Errorf("%d of %s failed verification", len(failed), human.Count(len(shards), "shard")),
		Code: exit.Refused, Data: "those shards may have fewer good copies than configured, unless this machine merely cannot reach their brokers",
		Do: "see `margay shard list " + l.Name + "`; a cluster rebuilds lost and damaged copies",
	}
}
