// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/chaos"
	"margay.dev/cluster/local"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/junit"
	"margay.dev/cmd/internal/output"
	"margay.dev/internal/child"
)

func (a *app) chaosCommand() *cobra.Command {
	var cfg chaos.Config
	var minutes float64
	var report, junitFile string
	cmd := &cobra.Command{
		Use:   "chaos [flags] [-- CMD...]",
		Short: "Inject faults into a new cluster under load, and check what clients observe",
		Long: `Start a cluster of four brokers, run clients against it, inject faults, and check the guarantees.
Print a verdict and the command that repeats the run, and write an HTML report. The exit code is 1
unless the run passes. Other clusters and your contexts are not touched.

With CMD, run your own program and check the history that it appends to the file $CHAOS_HISTORY.
It finds the cluster in the context file $MARGAY_CONTEXT, or over HTTP at $CHAOS_GATEWAY with the
key $CHAOS_API_KEY. See docs/reference/chaos.md for the format. With --check, a command of yours judges
the program instead, and the history is optional.`,
		Example: "  margay cluster chaos --workload mixed --minutes 10 --seed 1\n  margay cluster chaos --faults kill,partition -- ./myapp",
		Args:    cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return exit.Misuse("unexpected argument %.40q: put your program after --", args[0])
			}
			if !cmd.Flag("seed").Changed {
				cfg.Seed = rand.Uint64N(1e6)
			}
			cfg.Binary, cfg.Program, cfg.Duration = child.Self(a.Process.Executable), args, time.Duration(minutes*float64(time.Minute))
			if err := cfg.Resolve(); err != nil {
				return exit.Misuse("%w", err)
			}
			if cfg.Store != local.Postgres && !cmd.Flag("store").Changed {
				a.Warn("Postgres is not installed: this run uses the embedded store and has no Postgres outages")
			}
			if len(args) == 0 && slices.ContainsFunc(cfg.Settings, func(s string) bool { return strings.HasPrefix(s, "gateway.") }) {
				a.Warn("the gateway.* settings have no effect: only a run with CMD has a gateway")
			}
			return a.runChaos(cmd.Context(), cfg, cmp.Or(report, fmt.Sprintf("chaos-%d.html", cfg.Seed)), junitFile)
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&cfg.Workload, "workload", "", "built-in clients: stream, cache, queue or mixed (default mixed, or none with CMD)")
	flags.Float64Var(&minutes, "minutes", 2, "how long to inject faults, up to 120")
	flags.Uint64Var(&cfg.Seed, "seed", 0, "selects the faults and their order (default random)")
	flags.StringSliceVar(&cfg.Faults, "faults", nil, "inject only some of "+strings.Join(chaos.Faults(), ", "))
	flags.StringVar(&cfg.Store, "store", "", "postgres, embedded or joined (default postgres if it is installed)")
	flags.BoolVar(&cfg.Standby, "standby", false, "give Postgres a synchronous standby, and also freeze it and fail over")
	flags.BoolVar(&cfg.KafkaDev, "kafka-dev", false, "serve Kafka clients without TLS or login, and add Kafka clients and faults to the workload; CMD finds the brokers in $KAFKA_BROKERS")
	flags.BoolVar(&cfg.Tiered, "tiered", false, "tier the streams to an S3 store of the run's own, and also make that hang, fail and throttle")
	flags.BoolVar(&cfg.SecondSite, "second-site", false, "also run \"margay standby\", kill it, cut and slow its link, and finally promote and check it")
	flags.BoolVar(&cfg.Leaks, "leaks", false, "restart no broker, and fail if their memory, goroutines or descriptors grow; needs at least 4 minutes")
	flags.StringArrayVar(&cfg.Settings, "set", nil, settingsUsage)
	flags.StringVar(&cfg.Dir, "dir", "", "new directory for the data and logs (default: a temporary one, deleted if the run passes)")
	flags.StringVar(&report, "report", "", "file for the HTML report (default chaos-SEED.html)")
	flags.StringVar(&cfg.Check, "check", "", "shell command that judges CMD once it has ended")
	flags.StringVar(&junitFile, "junit", "", junitUsage)
	command.Complete(cmd, "workload", chaos.Workloads()...)
	command.Complete(cmd, "faults", chaos.Faults()...)
	command.Complete(cmd, "store", local.Embedded, local.Postgres, local.Joined)
	return cmd
}

// checkWritable returns an error if a file cannot be written. It leaves the file as it was.
func checkWritable(path string) error {
	_, absent := os.Lstat(path)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	if err = f.Close(); absent != nil {
		return os.Remove(path)
	}
	return err
}

func (a *app) runChaos(ctx context.Context, cfg chaos.Config, path, junitFile string) error {
	if err := prepareOutputs(cfg.Dir, junitFile); err != nil {
		return err
	}
	if err := checkWritable(path); err != nil {
		return exit.Misuse("--report: %w", err)
	}
	if a.Format() == output.Text {
		a.Warn("starting a cluster for %v of faults with seed %d", cfg.Duration, cfg.Seed)
		cfg.OnFault = func(f chaos.Fault) { a.Warn("%v", f) }
		cfg.OnWait = func(reason string) { a.Warn("%s", reason) }
	}
	r, err := chaos.Run(ctx, cfg)
	if err != nil {
		err = errors.Join(err, writeJUnit(junitFile, "chaos", notStarted(err)))
		return &exit.Error{Err: err, Code: exit.Refused, Data: "nothing was checked", Do: "see docs/guide/testing.md"}
	}
	repeat := a.commandLine(r.Arguments)
	page, err := os.Create(path)
	if err == nil {
		err = errors.Join(r.WriteHTML(page, repeat), page.Close())
	}
	err = errors.Join(err, writeJUnit(junitFile, "chaos", chaosCase(r, repeat)))
	if err = errors.Join(err, a.printChaos(r, repeat, path), a.Flush()); err != nil || r.Verdict == chaos.Passed {
		return err
	}
	if err = errors.New("the chaos run found violations"); r.Verdict == chaos.Inconclusive {
		err = errors.New("the chaos run was interrupted, or ended before its first fault")
	}
	return &exit.Error{Err: err, Code: exit.Unknown, Data: "the cluster's data and logs are in " + r.Dir, Do: "see " + path}
}

func (a *app) printChaos(r *chaos.Report, repeat, path string) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(struct {
			*chaos.Report
			Repeat string `json:"repeat"`
			Page   string `json:"report"`
		}{r, repeat, path})
	case output.Raw:
		return a.Raw([]byte(r.Verdict))
	default:
		paint := a.Bad
		if r.Verdict == chaos.Passed {
			paint = a.Good
		}
		shown := min(len(r.Violations), 10)
		lines := slices.Clone(r.Violations[:shown])
		for _, g := range r.Growth {
			lines = append(lines, g.String())
		}
		for _, what := range r.Omitted {
			lines = append(lines, "left out "+what)
		}
		lines = append(lines, paint(r.Summary()), "report: "+path, "repeat: "+repeat)
		return a.Line("%s", a.Lines(strings.Join(lines, "\n")))
	}
}

// chaosCase returns a run as one test, because a violation cannot be blamed on one fault.
func chaosCase(r *chaos.Report, repeat string) junit.Case {
	c := junit.Case{Name: "faults", Seconds: r.Seconds}
	message := &junit.Message{Summary: r.Summary(), Details: strings.Join(append(slices.Clone(r.Violations), "repeat: "+repeat), "\n")}
	switch r.Verdict {
	case chaos.Failed:
		c.Failure = message
	case chaos.Inconclusive:
		c.Error = message
	}
	return c
}
