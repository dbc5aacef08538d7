// SPDX-License-Identifier: Apache-2.0

// Command simulate runs the deterministic fault simulation of package sim. If a seed violates a guarantee,
// it prints how to replay the seed, and exits with code 1. docs/contributing/simulation.md is its manual.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os"
	"os/signal"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"margay.dev/cluster/tests/sim"
)

func main() {
	debug.SetGCPercent(200) // a run allocates quickly and keeps little, so collecting less often is cheap
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	code := run(ctx, os.Args[1:], os.Stdout)
	stop()
	os.Exit(code)
}

// run executes a command line, and returns its exit code: 1 for a violation, and 2 for wrong flags.
func run(ctx context.Context, args []string, out io.Writer) int {
	var c sim.Campaign
	flags := flag.NewFlagSet("simulate", flag.ContinueOnError)
	flags.SetOutput(out)
	flags.Uint64Var(&c.Seeds, "seeds", 500, "how many seeds to run")
	flags.Uint64Var(&c.From, "from", 0, "first seed to run")
	flags.IntVar(&c.Workers, "workers", runtime.GOMAXPROCS(0), "number of seeds to run in parallel")
	flags.BoolVar(&c.Cluster, "cluster", false, "simulate three or five brokers with replicated logs")
	flags.BoolVar(&c.Queue, "queue", false, "run one queue, and compare its deliveries, listings, counts and disk use with a model")
	flags.BoolVar(&c.Import, "import", false, "import a log with gaps in its offsets, and compare what readers and groups get with it")
	flags.BoolVar(&c.Sharded, "sharded", false, "run workers that consume several shards over several lanes, and check the promises about their jobs")
	flags.BoolVar(&c.Processor, "processor", false, "run a processor with competing owners, and check that each record takes effect once")
	flags.BoolVar(&c.Growth, "growth", false, "add shards to a queue while its groups change, and check that no shard lacks a group or loses a job")
	minutes := flags.Float64("minutes", 0, "run for this many minutes, or until --seeds if that is given")
	seed := flags.Uint64("seed", 0, "run this one seed")
	trace := flags.Bool("trace", false, "with --seed: print every event")
	if flags.Parse(args) != nil {
		return 2
	}
	given := map[string]bool{}
	flags.Visit(func(f *flag.Flag) { given[f.Name] = true })
	c.For = time.Duration(*minutes * float64(time.Minute))
	if c.For > 0 && !given["seeds"] {
		c.Seeds = 0
	}
	if err := check(c, given, flags.Args()); err != nil {
		_, _ = fmt.Fprintln(out, err)
		return 2
	}

	p := printer{out, c.Options()}
	if *trace {
		p.options.Trace = func(event string) { p.line("%s", event) }
	}
	if given["seed"] {
		r := sim.Run(*seed, p.options)
		p.result(r)
		p.violations(r)
		return min(len(r.Violations), 1)
	}
	c.Each = p.violations
	s := c.Run(ctx)
	p.summary(s)
	return min(len(s.Failures), 1)
}

// check refuses flags that contradict each other.
func check(c sim.Campaign, given map[string]bool, rest []string) error {
	switch {
	case len(rest) > 0:
		return fmt.Errorf("unexpected argument %q", rest[0])
	case c.Workers < 1 || c.Workers > 4096:
		return fmt.Errorf("--workers %d: want 1 to 4096", c.Workers)
	case c.For < 0:
		return errors.New("--minutes must not be below zero")
	case len(slices.DeleteFunc([]bool{c.Queue, c.Import, c.Sharded, c.Processor, c.Growth}, func(set bool) bool { return !set })) > 1:
		return errors.New("--queue, --import, --sharded, --processor and --growth exclude each other")
	case given["seed"] && (given["seeds"] || given["from"] || given["minutes"]):
		return errors.New("--seed excludes --seeds, --from and --minutes")
	case given["trace"] && !given["seed"]:
		return errors.New("--trace needs --seed")
	}
	return nil
}

// printer prints the results of runs with the same options.
type printer struct {
	out     io.Writer
	options sim.Options
}

func (p printer) line(format string, args ...any) { _, _ = fmt.Fprintf(p.out, format+"\n", args...) }

func (p printer) result(r sim.Result) {
	p.line("seed %d, trace %016x: %d steps, %d starts of the node, %d records acknowledged, %d read, "+
		"%d messages delivered, %d settlements acknowledged, faults %v",
		r.Seed, r.Hash, r.Steps, r.Starts, r.Acked, r.Reads, r.HandOuts, r.Settles, r.Faults)
}

// violations prints the command that replays a seed, its last events and its violations, if it has any.
func (p printer) violations(r sim.Result) {
	if len(r.Violations) == 0 {
		return
	}
	p.line("./task sim -- %s --seed %d", p.options.Flags(), r.Seed)
	for _, event := range r.Last {
		p.line("  %s", event)
	}
	for _, v := range r.Violations {
		p.line("  broken: %s", v)
	}
}

// summary prints the totals of a campaign. The runner of the mutations reads the last line.
func (p printer) summary(s sim.Summary) {
	p.line("%d seeds in %.1f s: %d steps, %d starts of the node", s.Seeds, s.Seconds, s.Steps, s.Starts)
	p.line("%d records acknowledged, %d read", s.Acked, s.Reads)
	p.line("%d messages delivered, %d settlements acknowledged", s.HandOuts, s.Settles)
	p.line("faults: %s", listCounts(s.Faults))
	if len(s.Replication) > 0 {
		p.line("replication: %s", listCounts(s.Replication))
	}
	p.line("%d seeds violate a guarantee", len(s.Failures))
}

// listCounts lists the counts in order of name.
func listCounts(counts map[string]int) string {
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprintf("%s %d", kind, counts[kind]))
	}
	return strings.Join(parts, ", ")
}
