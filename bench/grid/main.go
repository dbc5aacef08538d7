// SPDX-License-Identifier: Apache-2.0

// Command grid starts a node, measures it across numbers of keys, filters and subscribers, and
// reports where throughput drops sharply.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"margay.dev/bench/internal/build"
	"margay.dev/bench/internal/grid"
	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/report"
)

// exitCliff is the exit code of -fail if there is a cliff.
const exitCliff = 3

func main() { program.Main("grid", run) }

// options are the flags.
type options struct {
	life.Options
	fail     bool
	out      string
	duration time.Duration
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := flag.NewFlagSet("grid", flag.ContinueOnError)
	fs.SetOutput(errOut)
	fs.BoolVar(&o.fail, "fail", false, "exit with 3 when there is a cliff")
	fs.StringVar(&o.out, "out", "", "directory for grid.md and grid.json (default docs/benchmarks; none with -quick)")
	fs.DurationVar(&o.duration, "duration", 700*time.Millisecond, "how long a cell is measured")
	if err := o.Parse(fs, args); err != nil {
		return o, err
	}
	if o.duration <= 0 {
		return o, errors.New("want a duration above 0 (-h lists the flags)")
	}
	if o.Quick {
		o.duration = min(o.duration, 100*time.Millisecond)
	}
	return o, nil
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	root, err := build.Root()
	if err != nil {
		return err
	}
	if o.out == "" && !o.Quick {
		o.out = filepath.Join(root, "docs", "benchmarks")
	}
	return o.WithNode(ctx, func(n *life.Node) error { return o.survey(ctx, n, args, out, errOut) })
}

// survey measures the grid, prints it and writes its page.
func (o options) survey(ctx context.Context, n *life.Node, args []string, out, errOut io.Writer) error {
	axes := grid.Full()
	if o.Quick {
		axes = grid.Corner()
	}
	begin := time.Now()
	say := program.Progress(errOut)
	m := measurer{node: n.Node, transport: o.Transport, duration: o.duration}
	rates, err := axes.Run(ctx, m.measure, func(p grid.Point, r grid.Rates, err error) {
		if err != nil {
			say("%-50s failed: %v", p, err)
			return
		}
		say("%-50s %9.0f/s in %10.0f/s out", p, r.Publishes, r.Deliveries)
	})
	cliffs := axes.Cliffs(rates)
	if err = errors.Join(err, axes.Print(out, rates, cliffs)); err != nil {
		return err
	}
	about := fmt.Sprintf("Made %s UTC in %s by `%s`: one node over %s, a stream in memory, records of %d B, %s for each cell. %s.",
		begin.UTC().Format("2006-01-02 15:04"), time.Since(begin).Round(time.Second),
		strings.TrimSpace("go run ./bench/grid "+strings.Join(args, " ")), strings.ToUpper(o.Transport), recordSize, o.duration,
		machine(report.ThisMachine(n.Data())))
	if o.out != "" {
		if err := write(o.out, about, axes, rates, cliffs); err != nil {
			return err
		}
	}
	if o.fail && len(cliffs) > 0 {
		return program.ExitError(exitCliff)
	}
	return nil
}

func machine(m report.Machine) string {
	return fmt.Sprintf("%s, %d cores shared by node and clients, %s, %s", m.CPU, m.Cores, m.Kernel, m.Go)
}

func write(dir, about string, axes grid.Axes, rates map[grid.Point]grid.Rates, cliffs []grid.Cliff) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	var page strings.Builder
	if err := axes.Page(&page, about, rates, cliffs); err != nil {
		return err
	}
	text, err := json.MarshalIndent(map[string]any{"about": about, "cells": axes.Cells(rates), "cliffs": cliffs}, "", " ")
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "grid.md"), []byte(page.String()), 0o644),
		os.WriteFile(filepath.Join(dir, "grid.json"), append(text, '\n'), 0o644),
	)
}
