// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"margay.dev/bench/internal/launch"
	"margay.dev/bench/internal/node"
	"margay.dev/bench/internal/proc"
	"margay.dev/bench/internal/rounds"
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
	"margay.dev/cluster/load"
)

// cell is a cell of the table with the job that measures it.
type cell struct {
	table.Cell
	job systems.Job
	// value extracts the main value from the driver's output and the node's metrics. extra extracts
	// additional ones.
	value func(out output) float64
	extra func(out output) map[string]float64
	// needs is the peer that must be built, or "".
	needs string
	// hasBaseline is set if -baseline pairs the cell, although it is not a single node.
	hasBaseline bool
	// cost is set if the value is no rate, and must not be above the baseline's.
	cost bool
	// limit bounds the measurement; 0 means no bound.
	limit time.Duration
}

// output is the output of a measurement.
type output struct {
	load.Result
	Idle idle
	// Storage and Bare are the two sides of the storage benchmark.
	Storage, Bare side
	// Numbers holds the named values that programs such as bench/keys print.
	Numbers map[string]float64
	// Metrics are the samples of a node after the run, by name; nil for others.
	Metrics map[string]float64
	// ClusterCPU is the CPU time of the processes that the server has started, during the driver's whole run.
	ClusterCPU time.Duration
}

// idle is the output of the drivers that measure memory.
type idle struct {
	Bytes int64 `json:"bytes_per_connection"`
	RSS   int64 `json:"rss_bytes"`
}

type side struct {
	BytesPerSecond float64 `json:"bytes_per_second"`
}

// measurer measures cells, one at a time.
type measurer struct {
	root, binaries, data string
	env                  []string
	missing              map[string]string // peers that could not be built
	cells                map[string]cell
}

// measure measures a cell. Its errors omit machine-specific details.
func (m *measurer) measure(ctx context.Context, id string) (rounds.Measured, error) {
	out, err := m.once(ctx, id)
	if err == nil {
		return out, nil
	}
	kind, text := err, err.Error()
	if errors.Is(err, rounds.ErrMissing) {
		kind, text = rounds.ErrMissing, strings.TrimSuffix(text, ": "+rounds.ErrMissing.Error()) // the remaining text gives the reason
	}
	return out, &failure{kind: kind, text: readable(text, m.root, m.binaries, m.data)}
}

// failure is an error with machine-specific details removed from its text.
type failure struct {
	kind error
	text string
}

func (f *failure) Error() string { return f.text }
func (f *failure) Unwrap() error { return f.kind }

// failureBytes is the longest failure text in a report.
const failureBytes = 600

func readable(text, root, binaries, data string) string {
	for _, r := range [][2]string{{data, "DATA"}, {binaries, "bin/bench"}, {root, "."}, {"\n", "; "}} {
		if r[0] != "" {
			text = strings.ReplaceAll(text, r[0], r[1])
		}
	}
	if len(text) > failureBytes {
		text = text[:failureBytes/3] + "..." + text[len(text)-2*failureBytes/3:] // the cause comes last
	}
	return text
}

// once starts a cell's server in a new directory, drives it, and removes both.
func (m *measurer) once(ctx context.Context, id string) (out rounds.Measured, err error) {
	c := m.cells[id]
	if why := m.missing[c.needs]; why != "" {
		return out, fmt.Errorf("%s: %w", why, rounds.ErrMissing)
	}
	if c.limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.limit)
		defer cancel()
	}
	dir, err := os.MkdirTemp(m.data, "cell-")
	if err != nil {
		return out, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir), settle(m.data)) }()
	var s *launch.Server
	if c.job.Serve != nil {
		cmd := m.command(c.job.Serve(dir))
		out.Server = systems.Readable(cmd, m.root, m.binaries, dir)
		if s, err = launch.Start(ctx, cmd); err != nil {
			return out, missingIfUnavailable(err)
		}
		defer s.Stop()
	}
	cmd := m.command(c.job.Drive(dir, s))
	out.Command = systems.Readable(cmd, m.root, m.binaries, dir)
	before := clusterCPU(s)
	printed, err := launch.Run(ctx, cmd)
	used := clusterCPU(s) - before
	if err != nil {
		if s != nil && !errors.Is(err, launch.ErrUnavailable) {
			err = fmt.Errorf("%w; the server said: %s", err, s.Log())
		}
		return out, missingIfUnavailable(err)
	}
	o, err := read(printed)
	if err != nil {
		return out, fmt.Errorf("read what %s printed: %w", out.Command, err)
	}
	if o.Errors > 0 || o.Missing > 0 || o.Interrupted {
		return out, fmt.Errorf("%d messages failed, %d got no response: %s", o.Errors, o.Missing, o.FirstError)
	}
	o.ClusterCPU = used
	if c.job.Node {
		if o.Metrics, err = metrics(ctx, filepath.Join(dir, "data", "context.yaml")); err != nil {
			return out, err
		}
	}
	out.Raw, out.Version, out.Value, out.Extra = json.RawMessage(printed), o.System, o.Rate, extras(o)
	if c.value != nil {
		out.Value = c.value(o)
	}
	if c.extra != nil {
		maps.Copy(out.Extra, c.extra(o))
	}
	return out, nil
}

// clusterCPU returns the CPU time of a server's child processes, or 0 if there is no server.
func clusterCPU(s *launch.Server) time.Duration {
	if s == nil {
		return 0
	}
	return proc.ChildrenCPU(s.PID)
}

// missingIfUnavailable makes the report leave out a cell whose server or driver is not installed.
func missingIfUnavailable(err error) error {
	if !errors.Is(err, launch.ErrUnavailable) {
		return err
	}
	return fmt.Errorf("%s: %w", strings.TrimSuffix(err.Error(), ": "+launch.ErrUnavailable.Error()), rounds.ErrMissing)
}

// read parses a driver's output in each of the formats that drivers print.
func read(printed []byte) (o output, err error) {
	var sides struct{ Storage, Bare side }
	err = errors.Join(json.Unmarshal(printed, &o.Result), json.Unmarshal(printed, &o.Idle))
	if err == nil && json.Unmarshal(printed, &sides) == nil {
		o.Storage, o.Bare = sides.Storage, sides.Bare
	}
	var all map[string]any
	if err == nil && json.Unmarshal(printed, &all) == nil {
		o.Numbers = map[string]float64{}
		for name, v := range all {
			if n, ok := v.(float64); ok {
				o.Numbers[name] = n
			}
		}
	}
	return o, err
}

func (m *measurer) command(c launch.Command) launch.Command {
	c.Env = append(append([]string{}, m.env...), c.Env...)
	return c
}

// extras returns the additional values that every driver reports.
func extras(o output) map[string]float64 {
	e := map[string]float64{}
	set := func(name string, v float64) {
		if v > 0 {
			e[name] = v
		}
	}
	if o.Latency != nil {
		set(table.P50, o.Latency.P50)
		set(table.P99, o.Latency.P99)
		set(table.P999, o.Latency.P999)
	}
	set(table.ClientCPU, o.ClientCPUPerMessage)
	if o.Server != nil {
		set(table.ServerCPU, o.Server.CPUPerMessage)
		set(table.ServerRSS, float64(o.Server.RSS))
	}
	return e
}

func metrics(ctx context.Context, contextFile string) (map[string]float64, error) {
	n, err := node.Open(contextFile)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	return n.Metrics(ctx)
}
