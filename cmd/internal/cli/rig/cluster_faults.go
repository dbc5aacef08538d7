// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"fmt"
	"maps"
	"math"
	"regexp"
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

// linkCommands returns the subcommands that need `up --links`.
func (c *localCluster) linkCommands() []*cobra.Command {
	return []*cobra.Command{
		c.linkCommand(),
		c.command("silence NAME|ADDRESS...", "Make addresses stop responding; needs up --links", cobra.MinimumNArgs(1),
			c.silence, "b2", "127.0.0.1:9092"),
		c.command("slow-lookups DELAY BROKER...", "Delay the name lookups of brokers; needs up --links", cobra.MinimumNArgs(2),
			c.slowLookups, "3s b1 b2", "0s b1"),
	}
}

func (c *localCluster) linkCommand() *cobra.Command {
	var l local.Link
	var rate, loss string
	cmd := c.command("link A B...", "Set the delay, rate, loss and MTU between A and each B; needs up --links", cobra.MinimumNArgs(2),
		func(ctx context.Context, action string, names []string) error {
			bits, ok := parseQuantity(rate, map[string]float64{"kbit": 1e3, "mbit": 1e6, "gbit": 1e9})
			if !ok {
				return exit.Misuse("--rate %.40q: want a number with kbit, Mbit or Gbit, such as 10Mbit", rate)
			}
			l.Rate = int64(math.Ceil(bits)) // a tiny rate must not become zero, which is no limit
			if l.Loss, ok = parseQuantity(loss, map[string]float64{"%": 0.01}); !ok {
				return exit.Misuse("--loss %.40q: want a percentage, such as 0.5%%", loss)
			}
			if err := l.Validate(); err != nil {
				return exit.Misuse("%w", err)
			}
			return c.send(ctx, supervisor.Request{Action: action, Names: names, Link: l}, names)
		}, "b1 b2 b3 --delay 40ms --rate 10Mbit", "clients b1 b2 b3 --loss 0.5% --mtu 1280")
	cmd.Long = `Replace the link between A and each B, for UDP and TCP. The values apply to each direction; without any,
the link is reset. The name "clients" stands for all programs outside the cluster. The cluster must have
been started with --links.`
	flags := cmd.Flags()
	flags.DurationVar(&l.Delay, "delay", 0, "one-way delay, up to 2s")
	flags.StringVar(&rate, "rate", "0", "bits per second, such as 500kbit or 10Mbit; 0 for no limit")
	flags.StringVar(&loss, "loss", "0", "share of packets that are lost, such as 0.5%")
	flags.IntVar(&l.MTU, "mtu", 0, "size of the largest IP packet: 576 to 65535")
	return cmd
}

var quantity = regexp.MustCompile(`^(\d{1,9}|\d{0,9}\.\d{1,9}) ?(?:(%)|([a-z]+)(?:/s)?)$`)

// parseQuantity returns a number times its unit. Only zero may lack a unit.
func parseQuantity(text string, units map[string]float64) (float64, bool) {
	m := quantity.FindStringSubmatch(strings.ToLower(text))
	if m == nil {
		return 0, text == "0"
	}
	number, _ := strconv.ParseFloat(m[1], 64) // the pattern has checked it
	unit, ok := units[m[2]+m[3]]
	return number * unit, ok
}

// silence prints all processes, because its arguments need not be names.
func (c *localCluster) silence(ctx context.Context, action string, addresses []string) error {
	return c.send(ctx, supervisor.Request{Action: action, Names: addresses}, nil)
}

func (c *localCluster) slowLookups(ctx context.Context, action string, args []string) error {
	delay, err := time.ParseDuration(args[0])
	if err != nil {
		return exit.Misuse("delay %.40q: want a duration, such as 3s", args[0])
	}
	return c.send(ctx, supervisor.Request{Action: action, Names: args[1:], LookupDelay: delay}, args[1:])
}

// linkNotes returns the cells that describe a process's links.
func linkNotes(p local.Process) (notes []string) {
	for _, to := range slices.Sorted(maps.Keys(p.Links)) {
		notes = append(notes, fmt.Sprintf("to %s: %v", to, p.Links[to]))
	}
	if len(p.Silent) > 0 {
		notes = append(notes, "silent at "+strings.Join(p.Silent, ", "))
	}
	if p.LookupDelay > 0 {
		notes = append(notes, "lookups take "+p.LookupDelay.String())
	}
	return notes
}
