// SPDX-License-Identifier: Apache-2.0

package rig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"margay.dev/cluster/sweep"
	"margay.dev/cmd/internal/cli/command"
	"margay.dev/cmd/internal/exit"
	"margay.dev/cmd/internal/junit"
	"margay.dev/cmd/internal/output"
	"margay.dev/internal/child"
)

const junitUsage = "also write the result to this file as JUnit XML"

func (a *app) sweepCommand() *cobra.Command {
	var cfg sweep.Config
	var minutes float64
	var junitFile string
	cmd := &cobra.Command{
		Use:   "sweep [flags] -- TEST...",
		Short: "Run your test with one fault at each operation of your application",
		Long: `Run TEST against a new node, and record each publish, put, get, delivery, ack and commit of the
applications. Then repeat it with one fault at each: a crash, an outage that outlasts the dedup
windows, a compaction, an unknown outcome, a refusal, a pause or a delay. The exit code is 1 unless
the test and the check pass every time, and the consumers catch up.

The commands find the node in the context file $MARGAY_CONTEXT, over HTTP at $CHAOS_GATEWAY with the
key $CHAOS_API_KEY, or at $KAFKA_BROKERS. $CHAOS_DIR is an empty directory for each trial. Other
clusters are not touched, but your application's own database is not isolated: reset it in --setup.
See docs/guide/testing.md.`,
		Example: `  margay cluster sweep --setup 'make reset-db' --app ./worker --app ./worker --check ./invariants.sh -- pytest tests/e2e
  margay cluster sweep --at 'crash after publish audit #2' --app ./worker -- ./test.sh`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return exit.Misuse("unexpected argument %.40q: quote a command that has arguments, and put your test after --", args[0])
			}
			if !cmd.Flag("seed").Changed {
				cfg.Seed = rand.Uint64N(1e6)
			}
			cfg.Binary = child.Self(a.Process.Executable)
			cfg.Test, cfg.Environ = args, a.Process.Environment()
			cfg.Duration = time.Duration(minutes * float64(time.Minute))
			if err := cfg.Validate(); err != nil {
				return exit.Misuse("%w", err)
			}
			if err := prepareOutputs(cfg.Dir, junitFile); err != nil {
				return err
			}
			return a.runSweep(cmd.Context(), cfg, junitFile)
		},
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&cfg.Apps, "app", nil, "shell command of an application, which is restarted if it fails; may be repeated (default: inject faults into the test)")
	flags.StringVar(&cfg.Setup, "setup", "", "shell command that runs before the applications in each trial")
	flags.StringVar(&cfg.Check, "check", "", "shell command that judges each trial, after the applications have stopped")
	flags.StringVar(&cfg.Ready, "ready", "", "shell command that succeeds once the applications have started; it is repeated until then")
	flags.Uint16Var(&cfg.KafkaPort, "kafka-port", 0, "also serve Kafka clients at this port of localhost, for commands with a fixed address")
	flags.StringSliceVar(&cfg.Faults, "faults", nil, "inject only these faults: crash, outage, compact, unknown, refuse, pause, delay (default all)")
	flags.StringSliceVar(&cfg.Operations, "operations", nil, "inject faults only at these operations, each with an optional log, such as 'commit,publish audit' (default all)")
	flags.BoolVar(&cfg.FailFast, "fail-fast", false, "stop at the first failed trial")
	flags.StringArrayVar(&cfg.At, "at", nil, "inject only this fault, such as 'crash before ack mail #2'; may be repeated")
	flags.Float64Var(&minutes, "minutes", 2, "how long to try further occurrences, up to 120; the first pass always completes")
	flags.Uint64Var(&cfg.Seed, "seed", 0, "selects the further occurrences (default random)")
	flags.DurationVar(&cfg.Hold, "hold", 0, "length of a pause or a delay (default: a second more than the longest TTL up to 30s, and at least 2s)")
	flags.DurationVar(&cfg.MaxOutage, "max-outage", 0, "longest outage that the applications must survive; longer dedup windows outlast it (default: no limit)")
	flags.StringArrayVar(&cfg.Settings, "set", nil, "a setting for the node, as KEY=VALUE; may be repeated")
	flags.StringVar(&cfg.Dir, "dir", "", "new directory for the data and logs of failed trials (default: a temporary one)")
	flags.StringVar(&junitFile, "junit", "", junitUsage)
	return cmd
}

// prepareOutputs creates a run's directory, and checks its JUnit file, which may be in there. Either may be empty.
func prepareOutputs(dir, junitFile string) error {
	if dir != "" {
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return exit.Misuse("--dir: %w", err)
		}
	}
	if junitFile != "" {
		if err := checkWritable(junitFile); err != nil {
			return exit.Misuse("--junit: %w", err)
		}
	}
	return nil
}

// writeJUnit does nothing if path is empty.
func writeJUnit(path, suite string, cases ...junit.Case) error {
	if path == "" {
		return nil
	}
	return junit.Write(path, suite, cases)
}

// notStarted returns the result of a run that has injected no fault. Without it, a CI system might show the
// file of an earlier run.
func notStarted(err error) junit.Case {
	return junit.Case{Name: "start", Error: &junit.Message{Summary: "no fault was injected", Details: err.Error()}}
}

// commandLine returns the shell's text for margay with some arguments.
func (a *app) commandLine(args []string) string {
	words := []string{a.Process.Self()}
	for _, arg := range args {
		words = append(words, cmp.Or(command.QuoteForShell(arg), "''"))
	}
	return strings.Join(words, " ")
}

func (a *app) runSweep(ctx context.Context, cfg sweep.Config, junitFile string) error {
	stopProgress := func() {}
	if a.Format() == output.Text {
		stopProgress = a.showSweep(&cfg)
	}
	r, err := sweep.Run(ctx, cfg)
	stopProgress()
	if err != nil {
		err = errors.Join(err, writeJUnit(junitFile, "sweep", notStarted(err)))
		return &exit.Error{Err: err, Code: exit.Refused, Data: "no fault was injected", Do: "see docs/guide/testing.md"}
	}
	var failed []string
	for _, t := range r.Trials {
		if t.Verdict == sweep.Failed {
			failed = append(failed, t.Fault)
		}
	}
	repeat := a.commandLine(cfg.Arguments(failed[:min(len(failed), 1)]...))
	err = writeJUnit(junitFile, "sweep", a.sweepCases(&cfg, r)...)
	if err = errors.Join(err, a.printSweep(r, repeat), a.Flush()); err != nil || r.Verdict == sweep.Passed {
		return err
	}
	if r.Verdict == sweep.Inconclusive {
		return &exit.Error{Err: fmt.Errorf("the sweep is inconclusive: %s", r.Reason), Code: exit.Unknown, Data: "no trial has failed", Do: "see docs/guide/testing.md"}
	}
	err = fmt.Errorf("%d of %d trials failed", len(failed), len(r.Trials))
	return &exit.Error{Err: err, Code: exit.Unknown, Data: "their data and logs are in " + r.Dir, Do: "correct the application, and repeat the trial"}
}

// showSweep makes a sweep print each result, and on a terminal what it is doing.
func (a *app) showSweep(cfg *sweep.Config) (stop func()) {
	erase := func() {}
	const countInterval = 5
	var repeating bool
	cfg.OnWarning = func(text string) {
		erase()
		a.Warn("%s", text)
	}
	cfg.OnStep = func(s sweep.Step) {
		erase()
		text := fmt.Sprintf("trial %d: %s", s.Number, s.Fault)
		remaining := s.Planned - s.Number + 1
		if remaining > 0 {
			text = fmt.Sprintf("trial %d of %d: %s", s.Number, s.Planned, s.Fault)
		}
		switch {
		case s.Fault == "":
			text = "first trial"
			a.Warn("running the test without a fault; your application's own database is not isolated")
		case s.Repeats != "" && !repeating:
			a.Warn("%s: %s; repeating it", s.Fault, s.Repeats)
		case s.Number == 1 && s.Repeats == "":
			a.Warn("the first pass has %d trials", s.Planned)
		case s.Repeats == "" && remaining > 0 && remaining%countInterval == 0: // a CI system's log has no progress line
			a.Warn("%d trials of the first pass remain", remaining)
		}
		repeating = s.Repeats != ""
		erase = a.Progress(func() string { return text })
	}
	cfg.OnTrial = func(t sweep.Trial) {
		erase()
		_ = errors.Join(a.printTrial(t), a.Flush()) // the summary fails too
	}
	return func() { erase() }
}

func (a *app) printTrial(t sweep.Trial) error {
	var err error
	switch t.Verdict {
	case sweep.Passed:
		err = a.Line("%s      %s", a.Good("ok"), t.Fault)
	case sweep.Skipped:
		err = a.Line("skipped %s: %s", t.Fault, t.Reason)
	default:
		err = a.Line("%s  %s: %s (%d of %d runs)", a.Bad("FAILED"), t.Fault, t.Reason, t.Failures, t.Runs)
	}
	const shownLines = 5
	if lines := strings.Split(t.Output, "\n"); t.Output != "" {
		for _, line := range lines[max(0, len(lines)-shownLines):] {
			err = errors.Join(err, a.Line("        | %s", line))
		}
	}
	for _, e := range t.Exits {
		err = errors.Join(err, a.Line("        note: %s", e.String()))
	}
	if t.Advice != "" {
		err = errors.Join(err, a.Line("        note: %s", t.Advice))
	}
	if t.Dir != "" {
		err = errors.Join(err, a.Line("        logs: %s (begin with %s)", t.Dir, sweep.TimelineFile))
	}
	return err
}

func (a *app) printSweep(r *sweep.Report, repeat string) error {
	switch a.Format() {
	case output.JSON:
		return a.JSON(struct {
			*sweep.Report
			Repeat string `json:"repeat"`
		}{r, repeat})
	case output.Raw:
		return a.Raw([]byte(r.Verdict))
	default:
		paint := a.Bad
		if r.Verdict == sweep.Passed {
			paint = a.Good
		}
		summary := fmt.Sprintf("%s after %d:%02d: %d passed, %d failed, %d skipped",
			r.Verdict, int(r.Seconds)/60, int(r.Seconds)%60, r.Count(sweep.Passed), r.Count(sweep.Failed), r.Count(sweep.Skipped))
		if r.Remaining > 0 {
			summary += fmt.Sprintf(", %d never ran", r.Remaining)
		}
		if r.Reason != "" && r.Verdict == sweep.Failed {
			summary += " (" + r.Reason + ")"
		}
		return errors.Join(a.Line("%s", paint(summary)), a.Line("repeat: %s", repeat))
	}
}

func (a *app) sweepCases(cfg *sweep.Config, r *sweep.Report) (cases []junit.Case) {
	for _, t := range r.Trials {
		c := junit.Case{Name: t.Fault, Seconds: t.Seconds}
		for _, e := range t.Exits {
			c.Notes += e.String() + "\n"
		}
		switch t.Verdict {
		case sweep.Skipped:
			c.Skipped = &junit.Message{Summary: t.Reason}
		case sweep.Failed:
			c.Failure = &junit.Message{
				Summary: fmt.Sprintf("%s (%d of %d runs)", t.Reason, t.Failures, t.Runs),
				Details: fmt.Sprintf("%s\nlogs: %s\nrepeat: %s", strings.TrimSpace(t.Output+"\n"+t.Advice), t.Dir, a.commandLine(cfg.Arguments(t.Fault))),
			}
		}
		cases = append(cases, c)
	}
	if r.Reason != "" {
		cases = append(cases, junit.Case{Name: "the sweep", Error: &junit.Message{
			Summary: r.Reason, Details: fmt.Sprintf("%d trials of the first pass never ran", r.Remaining),
		}})
	}
	return cases
}
