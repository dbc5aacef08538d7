// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/tests/sim"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/output"
)

// simFlags are those of the simulation.
type simFlags struct {
	campaign sim.Campaign
	minutes  float64
	seed     uint64
	trace    bool
}

func (a *app) simCommand() *cobra.Command {
	var f simFlags
	cmd := &cobra.Command{
		Use:   "sim",
		Short: "Check Margay's guarantees in a deterministic fault simulation",
		Long: `Run Margay and its clients in virtual time, with random kills, power cuts, disk failures and broken
connections. Then check what the clients observed against the guarantees. No real disk or network is
used.

The same seed always gives the same run. If a seed violates a guarantee, the command prints how to
replay it and exits with code 1.`,
		Example: `  margay sim --seeds 500
  margay sim --cluster --seeds 500
  margay sim --queue --seeds 500
  margay sim --seed 9 --trace
  margay sim --minutes 60 --from 100000`,
		Args:   cobra.NoArgs,
		Hidden: true, // only contributors run it; see docs/contributing/simulation.md
		RunE: func(cmd *cobra.Command, _ []string) error {
			f.campaign.For = time.Duration(f.minutes * float64(time.Minute))
			switch {
			case f.campaign.Workers < 1 || f.campaign.Workers > 4096:
				return exit.Misuse("--workers %d: want 1 to 4096", f.campaign.Workers)
			case f.campaign.Queue && f.campaign.Import:
				return exit.Misuse("--queue and --import exclude each other")
			case f.campaign.Sharded && (f.campaign.Queue || f.campaign.Import):
				return exit.Misuse("--sharded excludes --queue and --import")
			case f.minutes < 0:
				return exit.Misuse("--minutes %v: must not be below zero", f.minutes)
			case cmd.Flags().Changed("seed"):
				return a.simOne(f.seed, simOptions(f.campaign), f.trace)
			case f.trace:
				return exit.Misuse("--trace needs --seed")
			case f.minutes > 0 && !cmd.Flags().Changed("seeds"):
				f.campaign.Seeds = 0
			}
			return a.sim(cmd.Context(), f.campaign)
		},
	}
	fl := cmd.Flags()
	fl.Uint64Var(&f.campaign.Seeds, "seeds", 500, "how many seeds to run")
	fl.Uint64Var(&f.campaign.From, "from", 0, "first seed to run")
	fl.Float64Var(&f.minutes, "minutes", 0, "run for this many minutes, or until --seeds if that is given")
	fl.IntVar(&f.campaign.Workers, "workers", runtime.GOMAXPROCS(0), "number of seeds to run in parallel")
	fl.Uint64Var(&f.seed, "seed", 0, "run this one seed")
	fl.BoolVar(&f.campaign.Cluster, "cluster", false, "simulate three or five brokers with replicated logs")
	fl.BoolVar(&f.campaign.Queue, "queue", false, "run one queue, and compare its deliveries, listings, counts and disk use with a model")
	fl.BoolVar(&f.campaign.Import, "import", false, "import a log with gaps in its offsets, and compare what readers and groups get with it")
	fl.BoolVar(&f.campaign.Sharded, "sharded", false, "run workers that consume several shards over several lanes, and check the promises about their jobs")
	fl.BoolVar(&f.trace, "trace", false, "with --seed: print every event")
	cmd.MarkFlagsMutuallyExclusive("seed", "seeds")
	cmd.MarkFlagsMutuallyExclusive("seed", "from")
	cmd.MarkFlagsMutuallyExclusive("seed", "minutes")
	return cmd
}

// sim runs many seeds.
func (a *app) sim(ctx context.Context, c sim.Campaign) error {
	// A run allocates quickly and keeps little, so collecting less often is cheap.
	defer debug.SetGCPercent(debug.SetGCPercent(200))
	var failed []error
	c.Each = func(r sim.Result) {
		if len(r.Violations) > 0 && a.Format() != output.JSON {
			failed = append(failed, a.simFailure(r, simOptions(c)))
		}
	}
	s := c.Run(ctx)
	if err := errors.Join(failed...); err != nil {
		return err
	}
	if a.Format() == output.JSON {
		if err := a.JSON(s); err != nil {
			return err
		}
	} else if err := a.simSummary(s); err != nil {
		return err
	}
	if n := len(s.Failures); n > 0 {
		return simBroken(simOptions(c), "%d of %d seeds violate a guarantee", n, s.Seeds)
	}
	return ctx.Err()
}

func simOptions(c sim.Campaign) sim.Options {
	return sim.Options{Cluster: c.Cluster, Queue: c.Queue, Import: c.Import, Sharded: c.Sharded}
}

// simReplay returns the command that replays a seed.
func simReplay(o sim.Options, seed any) string {
	command := "margay sim"
	if o.Cluster {
		command += " --cluster"
	}
	if o.Queue {
		command += " --queue"
	}
	if o.Sharded {
		command += " --sharded"
	}
	if o.Import {
		command += " --import"
	}
	return fmt.Sprintf("%s --seed %v", command, seed)
}

func simBroken(o sim.Options, format string, args ...any) error {
	return &exit.Error{Err: fmt.Errorf(format, args...), Code: exit.Unknown, Do: "replay it with `" + simReplay(o, "N") + " --trace`"}
}

// listCounts returns the sum of the counts and a list of them in order of name.
func listCounts(counts map[string]int) (total int, list string) {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", kind, counts[kind]))
		total += counts[kind]
	}
	return total, strings.Join(parts, ", ")
}

func (a *app) simSummary(s sim.Summary) error {
	total, faults := listCounts(s.Faults)
	err := errors.Join(
		a.Line("%d seeds in %.1f s, %.1f seeds/s: %d steps, %d starts of the node", s.Seeds, s.Seconds, float64(s.Seeds)/max(s.Seconds, 1e-9), s.Steps, s.Starts),
		a.Line("%d records acknowledged, %d read", s.Acked, s.Reads),
		a.Line("%d messages delivered, %d settlements acknowledged", s.HandOuts, s.Settles),
		a.Line("%d faults: %s", total, faults),
	)
	if _, events := listCounts(s.Replication); events != "" {
		err = errors.Join(err, a.Line("replication: %s", events))
	}
	return errors.Join(err, a.Line("%d seeds violate a guarantee", len(s.Failures)))
}

// simFailure prints a seed's violations.
func (a *app) simFailure(r sim.Result, o sim.Options) error {
	errs := []error{a.Line("%s", simReplay(o, r.Seed))}
	for _, line := range r.Last {
		errs = append(errs, a.Line("  %s", line))
	}
	for _, v := range r.Violations {
		errs = append(errs, a.Line("  broken: %s", a.Lines(fmt.Sprint(v))))
	}
	return errors.Join(append(errs, a.Flush())...)
}

// simOne runs one seed.
func (a *app) simOne(seed uint64, o sim.Options, trace bool) error {
	var printed error
	if trace {
		o.Trace = func(line string) { printed = errors.Join(printed, a.Line("%s", line)) }
	}
	r := sim.Run(seed, o)
	switch {
	case printed != nil:
		return printed
	case a.Format() == output.JSON:
		printed = a.JSON(r)
	case len(r.Violations) > 0:
		printed = a.simFailure(r, o)
	default:
		printed = a.Line("seed %d, trace %016x: %d steps, %d starts of the node, %d "+
			"records acknowledged, %d read, %d messages delivered, %d settlements acknowledged, faults %v",
			r.Seed, r.Hash, r.Steps, r.Starts, r.Acked, r.Reads, r.HandOuts, r.Settles, r.Faults)
	}
	if printed == nil && len(r.Violations) > 0 {
		return simBroken(o, "seed %d violates a guarantee", seed)
	}
	return printed
}
