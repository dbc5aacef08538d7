// SPDX-License-Identifier: Apache-2.0

// Package sweep runs a user's test once, records the operations of the user's applications, and repeats the
// test with one fault at each. It implements `margay cluster sweep`; see docs/reference/sweep.md.
//
// Each run of the test is a trial, with a node of its own. An application runs in a sandbox, which gives
// it a tap for each protocol and a private gateway. The taps report to the trial's injector. What the first
// trial observes is the profile, from which the passes draw their faults.
//
// A correct application must never fail. So a trial injects only what the guarantees permit, waits until the
// applications have recovered, and blames no fault that it has not reached.
//
// This package is not an API: it changes freely between releases.
package sweep

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// The values of [Report.Verdict] and [Trial.Verdict].
const (
	Passed = "passed"
	Failed = "failed"
	// Skipped is a trial that never reached its fault, or cannot be judged.
	Skipped = "skipped"
	// Inconclusive is a sweep without a failure that was cut short, or skipped all trials.
	Inconclusive = "inconclusive"
)

// runsOfFailure is how often a failed trial runs in all.
const runsOfFailure = 3

// Report is the result of a sweep.
type Report struct {
	Verdict string  `json:"verdict"`
	Seed    uint64  `json:"seed"`
	Seconds float64 `json:"seconds"`
	// Arguments are the arguments of margay that repeat the sweep.
	Arguments []string `json:"arguments"`
	// Dir holds the logs of the failed trials. It is empty if it was deleted.
	Dir string `json:"dir,omitempty"`
	// Reason says why the sweep was cut short, if it was.
	Reason string `json:"reason,omitempty"`
	// Remaining is the number of the first pass's trials that never ran.
	Remaining int `json:"remaining,omitempty"`
	// Warnings lists what the first trial has shown that the sweep cannot judge.
	Warnings []string `json:"warnings,omitempty"`
	Trials   []Trial  `json:"trials"`
}

// Trial is the result of one fault.
type Trial struct {
	Fault   string `json:"fault"`
	Verdict string `json:"verdict"`
	// Reason says why it failed or was skipped, and Output is the end of the failed command's output.
	Reason string `json:"reason,omitempty"`
	Output string `json:"output,omitempty"`
	// Advice explains the failure, or names a client's setting that may prevent it.
	Advice string `json:"advice,omitempty"`
	// Exits lists the exits of the first run that the sweep has not caused.
	Exits []Exit `json:"exits,omitempty"`
	// Failures of the Runs have failed.
	Runs     int     `json:"runs"`
	Failures int     `json:"failures"`
	Seconds  float64 `json:"seconds"`
	// Dir holds the logs and the data of the first run, if they were kept.
	Dir string `json:"dir,omitempty"`
}

// Count returns the number of trials with a verdict.
func (r *Report) Count(verdict string) (n int) {
	for _, t := range r.Trials {
		if t.Verdict == verdict {
			n++
		}
	}
	return n
}

// sweep is the state of [Run].
type sweep struct {
	cfg      Config
	selected selection
	report   *Report
	known    *profile // profile of the first trial
	tried    map[fault]bool
	planned  int // the size of the first pass
	runs     int // runs of the test so far
}

// Run performs a sweep with a valid configuration. It returns an error only if the trial without a fault does
// not pass. If ctx ends, Run kills the current trial and reports the earlier ones.
func Run(ctx context.Context, cfg Config) (_ *Report, err error) {
	began := time.Now()
	report := &Report{Seed: cfg.Seed, Arguments: cfg.Arguments(), Dir: cfg.Dir, Trials: []Trial{}}
	if cfg.Dir == "" {
		if report.Dir, err = os.MkdirTemp("", "margay-sweep-"); err != nil {
			return nil, err
		}
	}
	if report.Dir, err = filepath.Abs(report.Dir); err != nil {
		return nil, err
	}
	s := &sweep{cfg: cfg, report: report, tried: map[fault]bool{}}
	s.selected, _ = cfg.selection() // Validate has checked it
	if err = s.record(ctx); err != nil && ctx.Err() == nil {
		return nil, err
	}
	if err == nil {
		err = s.passes(ctx, began.Add(cfg.Duration))
	}
	report.Remaining = max(0, s.planned-len(report.Trials))
	switch {
	case ctx.Err() != nil:
		report.Reason = "it was interrupted"
	case err != nil:
		report.Reason = err.Error()
	case report.Remaining > 0:
		report.Reason = "it stopped at its first failure"
	case report.Count(Skipped) == len(report.Trials):
		report.Reason = "every trial was skipped"
	}
	switch {
	case report.Count(Failed) > 0:
		report.Verdict = Failed
	case report.Reason != "":
		report.Verdict = Inconclusive
	default:
		report.Verdict = Passed
	}
	if cfg.Dir == "" && os.Remove(report.Dir) == nil { // it fails if a trial has kept its logs
		report.Dir = ""
	}
	report.Seconds = time.Since(began).Seconds()
	return report, nil
}

// record runs the first trial, which has no fault.
func (s *sweep) record(ctx context.Context) error {
	s.announce(Step{})
	result, err := s.run(ctx, plan{})
	if err != nil {
		return err
	}
	observed := describeExits(result.exits) + lateApps(&s.cfg, result.seen)
	switch {
	case result.failure != nil:
		return fmt.Errorf("without a fault, %w%s (the logs are in %s)%s",
			result.failure, observed, result.dir, result.failure.quote())
	case len(result.seen.firstPass(selection{hasApps: s.selected.hasApps})) == 0:
		return fmt.Errorf("the first trial showed no operation to inject a fault into: "+
			"connect with $MARGAY_CONTEXT, $CHAOS_GATEWAY or $KAFKA_BROKERS%s (the logs are in %s)", observed, result.dir)
	case len(result.seen.firstPass(s.selected)) == 0:
		return fmt.Errorf("--faults and --operations select no trial: the first trial showed %s (the logs are in %s)",
			operationNames(result.seen), result.dir)
	}
	s.known = result.seen
	s.warnOfBlindSpots(result.exits)
	return os.RemoveAll(result.dir)
}

// operationNames lists a profile's operations as --operations names them.
func operationNames(p *profile) string {
	var names []string
	for _, op := range p.operations {
		names = append(names, string(op.Kind)+" "+op.Log)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", ")
}

// warnOfBlindSpots reports the applications, readers and operations about which a verdict of passed says nothing.
// It also reports the first trial's exits.
func (s *sweep) warnOfBlindSpots(exits []Exit) {
	var warnings []string
	for _, e := range exits {
		warnings = append(warnings, "in the first trial, "+e.String())
	}
	for _, program := range s.cfg.programs() {
		switch {
		case !s.known.connected[program]:
			warnings = append(warnings, s.cfg.describeApp(program)+" never connected in the first trial, so its operations get no faults; "+
				"see --ready and --kafka-port")
		case !slices.ContainsFunc(s.known.operations, func(op operation) bool { return op.program == program }):
			warnings = append(warnings, s.cfg.describeApp(program)+" connected, but had no operation in the first trial; "+
				"see --ready, and give it work")
		}
	}
	for r, commits := range s.known.readers {
		if !commits || s.known.abandoned[r] {
			warnings = append(warnings, describeReader(r)+" was behind at the end of the first trial, so its lag fails no trial")
		}
	}
	for _, pattern := range s.selected.operations {
		alone := s.selected
		alone.operations = []operationPattern{pattern}
		if len(s.known.firstPass(alone)) == 0 {
			warnings = append(warnings, fmt.Sprintf("--operations %q selects no trial: the first trial showed %s", pattern, operationNames(s.known)))
		}
	}
	slices.Sort(warnings)
	s.report.Warnings = warnings
	for _, text := range warnings {
		if s.cfg.OnWarning != nil {
			s.cfg.OnWarning(text)
		}
	}
}

func (s *sweep) passes(ctx context.Context, deadline time.Time) error {
	first := s.known.firstPass(s.selected)
	if len(s.cfg.At) > 0 {
		first = nil
		for _, name := range s.cfg.At {
			f, _ := parseFault(name, s.cfg.Apps) // Validate has checked it
			first = append(first, f)
		}
	}
	s.planned = len(first)
	for _, f := range first {
		if s.tried[f] { // --at names it twice, or it has replaced an occurrence that was not reached
			s.planned--
			continue
		}
		verdict, err := s.try(ctx, f)
		// The number of batches varies, so a later occurrence may not come again.
		f.occurrence = 1
		if verdict == Skipped && len(s.cfg.At) == 0 && !s.tried[f] {
			s.planned++
			verdict, err = s.try(ctx, f)
		}
		if err != nil {
			return err
		}
		if verdict == Failed && s.cfg.FailFast {
			return nil
		}
	}
	for f := range s.known.laterPasses(rand.New(rand.NewPCG(s.cfg.Seed, 0)), s.selected, s.cfg.programs(), s.tried) {
		// After a failure, other occurrences would mostly show the same bug.
		if len(s.cfg.At) > 0 || s.report.Count(Failed) > 0 || time.Now().After(deadline) {
			break
		}
		if _, err := s.try(ctx, f); err != nil {
			return err
		}
	}
	return nil
}

// try runs the trial of a fault, repeats it if it fails, and reports it.
func (s *sweep) try(ctx context.Context, f fault) (verdict string, err error) {
	began := time.Now()
	s.tried[f] = true
	step := Step{Fault: f.String(), Number: len(s.report.Trials) + 1, Planned: s.planned}
	s.announce(step)
	p := plan{fault: f, known: s.known}
	result, err := s.run(ctx, p)
	if err == nil && result.mayAwaitLease(p) {
		// Waiting for leases in every trial would be slow, and matters only if the work is unfinished.
		p.awaitLeases = true
		if err = os.RemoveAll(result.dir); err == nil {
			result, err = s.run(ctx, p)
		}
	}
	if err != nil {
		return "", err
	}
	t := Trial{Fault: step.Fault, Runs: 1, Exits: result.exits}
	t.Verdict, t.Reason = result.judge(s.known)
	if result.failure != nil {
		t.Output, t.Dir = result.failure.output, result.dir
	} else {
		err = os.RemoveAll(result.dir)
	}
	if t.Verdict == Failed {
		t.Failures, t.Advice = 1, result.remedy
		step.Repeats = t.Reason
		// A timeout takes too long to repeat.
		if len(s.cfg.At) == 0 && !result.failure.timedOut {
			err = s.repeat(ctx, p, step, &t)
		}
	}
	t.Seconds = time.Since(began).Seconds()
	s.report.Trials = append(s.report.Trials, t)
	if s.cfg.OnTrial != nil {
		s.cfg.OnTrial(t)
	}
	return t.Verdict, err
}

// repeat runs a failed trial again, to show how reliably it fails.
func (s *sweep) repeat(ctx context.Context, p plan, step Step, t *Trial) error {
	for t.Runs < runsOfFailure {
		s.announce(step)
		result, err := s.run(ctx, p)
		if err != nil {
			return err
		}
		t.Runs++
		if verdict, _ := result.judge(s.known); verdict == Failed {
			t.Failures++
		}
		if err := os.RemoveAll(result.dir); err != nil {
			return err
		}
	}
	return nil
}

func (s *sweep) announce(step Step) {
	if s.cfg.OnStep != nil {
		s.cfg.OnStep(step)
	}
}

// run runs the test once, in a new directory.
func (s *sweep) run(ctx context.Context, p plan) (result, error) {
	dir := filepath.Join(s.report.Dir, "trial-"+strconv.Itoa(s.runs))
	s.runs++
	result, err := runTrial(ctx, &s.cfg, dir, p)
	switch {
	case ctx.Err() != nil:
		return result, errors.Join(ctx.Err(), os.RemoveAll(dir))
	case err != nil:
		return result, fmt.Errorf("%w (the logs are in %s)", err, dir)
	}
	return result, nil
}
