// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/supervisor"
	"margay.dev/wire/control"
)

// leaderPrefix begins a name that stands for the leader of a shard.
const leaderPrefix = "leader:"

// faultCommands returns the subcommands for the disks, clocks and packets of brokers.
func (c *localCluster) faultCommands() []*cobra.Command {
	conditions := map[string]local.Disk{"full": local.DiskFull, "slow": local.DiskSlow, "stalled": local.DiskStalled, "healthy": local.DiskHealthy}
	disk := c.command("disk CONDITION BROKER...", "Make the disks of brokers full, slow, stalled or healthy", cobra.MinimumNArgs(2),
		func(ctx context.Context, action string, args []string) error {
			condition, ok := conditions[args[0]]
			if !ok {
				return exit.Misuse("condition %.40q: want one of %s", args[0], strings.Join(slices.Sorted(maps.Keys(conditions)), ", "))
			}
			return c.send(ctx, supervisor.Request{Action: action, Names: args[1:], Disk: condition}, args[1:])
		}, "full b1", "healthy b1 b2")
	var offset time.Duration
	var clock *cobra.Command
	clock = c.command("clock BROKER... --offset DURATION", "Step the wall clocks of brokers", cobra.MinimumNArgs(1),
		func(ctx context.Context, action string, names []string) error {
			if !clock.Flag("offset").Changed {
				return exit.Misuse("--offset is required, such as --offset -60s")
			}
			return c.send(ctx, supervisor.Request{Action: action, Names: names, ClockOffset: offset}, names)
		}, "b1 --offset -60s", "b1 --offset 0s")
	clock.Flags().DurationVar(&offset, "offset", 0, "difference from this machine's clock: whole seconds from -2m to 2m")
	return []*cobra.Command{
		disk, clock,
		c.command("lose-packets BROKER...", "Drop a fifth of the packets between brokers and the other servers", cobra.MinimumNArgs(1),
			c.act, "b2", "leader:orders/0"),
	}
}

// resolveLeaders replaces each name of the form leader:LOG/SHARD with the broker that leads the shard.
func (c *localCluster) resolveLeaders(ctx context.Context, names []string) (resolved []string, err error) {
	for _, name := range names {
		if shard, ok := strings.CutPrefix(name, leaderPrefix); ok {
			if name, err = c.findLeader(ctx, shard); err != nil {
				return nil, err
			}
		}
		resolved = append(resolved, name)
	}
	return resolved, nil
}

func (c *localCluster) findLeader(ctx context.Context, shard string) (string, error) {
	log, digits, _ := strings.Cut(shard, "/")
	number, err := strconv.ParseUint(digits, 10, 16)
	if err != nil || log == "" {
		return "", exit.Misuse("%.80q: want leader:LOG/SHARD, such as leader:orders/0", leaderPrefix+shard)
	}
	if _, err := supervisor.Do(ctx, c.dir, "status"); err != nil {
		return "", err
	}
	cc, err := control.LoadContext(c.contextFile())
	if err != nil {
		return "", err
	}
	api, err := control.NewClient(cc.Client())
	if err != nil {
		return "", err
	}
	defer api.Close()
	ctx, cancel := context.WithTimeout(ctx, c.Global.Timeout)
	defer cancel()
	shards, err := api.Shards(ctx, cc.Tenant, cc.Namespace, log)
	if err != nil {
		return "", fmt.Errorf("find the leader of %.80q: %w", shard, err)
	}
	for _, s := range shards {
		if uint64(s.Shard) == number && s.Leader != "" {
			return s.Leader, nil
		}
	}
	return "", &exit.Error{Err: fmt.Errorf("the shard %.80q does not exist, or has no leader", shard), Code: exit.NotThere, Do: "see `margay shard list`"}
}
