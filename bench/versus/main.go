// SPDX-License-Identifier: Apache-2.0

// Command versus compares Margay with other systems and with raw transports. It builds the
// programs, runs them in interleaved rounds and writes a report. The method is described in
// docs/benchmarks/README.md.
package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"margay.dev/bench/internal/build"
	"margay.dev/bench/internal/probe"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/report"
	"margay.dev/bench/internal/rounds"
	"margay.dev/bench/internal/systems"
	"margay.dev/bench/internal/table"
)

func main() { program.Main("versus", run) }

// options are the flags.
type options struct {
	rounds    int
	only      string
	quick     bool
	list, all bool
	binaries  string
	out       string
	data      string
	procs     int
	kills     int
	baseline  string
	kafka     string
	tier      string
	duration  time.Duration
}

func parse(args []string, errOut io.Writer) (o options, err error) {
	fs := program.Flags("versus", errOut)
	fs.IntVar(&o.rounds, "rounds", 5, "how many rounds")
	fs.StringVar(&o.only, "only", "", "comma-separated rows, row prefixes or cells to measure (-list shows them); with -out, the other rows of an existing report are kept")
	fs.BoolVar(&o.all, "all", false, "include the rows and cells that the report omits")
	fs.StringVar(&o.binaries, "binaries", "", "directory with the programs of an earlier run (default: build them in bin/bench)")
	fs.BoolVar(&o.quick, "quick", false, "smoke test with one short round; nothing is written unless -out is given")
	fs.BoolVar(&o.list, "list", false, "list the rows and their cells, and measure nothing")
	fs.StringVar(&o.out, "out", "", "directory for versus.md, versus.json and versus.svg (default docs/benchmarks; none with -quick or -only)")
	fs.StringVar(&o.data, "data", "", "directory for the data of all servers, on the disk to measure (default bin)")
	fs.IntVar(&o.procs, "procs", 0, "GOMAXPROCS of every Go process; 0 keeps Go's default")
	fs.DurationVar(&o.duration, "duration", 1500*time.Millisecond, "how long a cell is measured")
	fs.IntVar(&o.kills, "kills", 20, "how many leaders the failover rows kill")
	fs.StringVar(&o.baseline, "baseline", "", "compare Margay's rates with this margay `binary` instead of with the peers")
	fs.StringVar(&o.kafka, "kafka", "", "also run the Kafka rows against the cluster at these comma-separated `addresses` (no TLS, no login)")
	fs.StringVar(&o.tier, "tier", "", "comma-separated `settings` of the store for the tier rows, such as url=s3://BUCKET,endpoint=URL,credentials_file=FILE (default a directory)")
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 || o.rounds < 1 || o.kills < 1 || o.procs < 0 || o.duration <= 0 {
		return o, errors.New("want flags only, and numbers above 0 (-h lists them)")
	}
	if o.quick {
		o.rounds, o.kills, o.duration = 1, 1, min(o.duration, 200*time.Millisecond)
	}
	return o, nil
}

func run(ctx context.Context, args []string, out, errOut io.Writer) error {
	o, err := parse(args, errOut)
	if err != nil {
		return err
	}
	dir, err := build.Root()
	if err != nil {
		return err
	}
	if o.out == "" && !o.quick && o.only == "" && o.baseline == "" {
		o.out = filepath.Join(dir, "docs", "benchmarks")
	}
	if o.data == "" {
		o.data = filepath.Join(dir, "bin")
	}
	prebuilt := o.binaries != ""
	if o.binaries, err = filepath.Abs(cmp.Or(o.binaries, filepath.Join(dir, "bin", "bench"))); err != nil {
		return err
	}
	p := planner{Binaries: systems.Binaries(o.binaries), duration: o.duration.String(), warmup: "300ms", quick: o.quick, kills: o.kills, kafkaBrokers: o.kafka}
	p.tierSettings = o.tier
	rows, err := choose(p.plan(), o.only, o.all || o.list)
	if err != nil {
		return err
	}
	if o.baseline != "" {
		rows = p.againstBaseline(rows, o.baseline)
	}
	if o.list {
		return list(out, rows)
	}
	c := &comparison{options: o, root: dir, rows: rows, say: program.Progress(errOut)}
	c.command = readable(strings.TrimSpace("go run ./bench/versus "+strings.Join(args, " ")), dir, "", "")
	if err := c.loadPrevious(); err != nil {
		return err
	}
	if !prebuilt {
		if c.missing, err = makeAll(ctx, dir, o.binaries, rows, c.say); err != nil {
			return err
		}
	}
	r, err := c.run(ctx)
	if r != nil {
		err = errors.Join(err, r.Text(out))
	}
	if err == nil && o.out != "" {
		c.say("written to %s: versus.md, versus.json, versus.svg", o.out)
	}
	return err
}

// guide returns the link from a page in a directory to the page that explains it.
func guide(root, out string) string {
	const name = "README.md"
	if full, err := filepath.Abs(out); err == nil && out != "" {
		if rel, err := filepath.Rel(full, filepath.Join(root, "docs", "benchmarks", name)); err == nil {
			return filepath.ToSlash(rel)
		}
	}
	return name
}

func list(out io.Writer, rows []row) error {
	for _, r := range rows {
		if _, err := fmt.Fprintf(out, "%-20s %s\n", r.ID, r.What); err != nil {
			return err
		}
		for _, c := range r.cells {
			if _, err := fmt.Fprintf(out, "    %-28s %s\n", c.ID, c.System); err != nil {
				return err
			}
		}
	}
	return nil
}

// comparison is one run.
type comparison struct {
	options
	root, command string
	rows          []row
	missing       map[string]string // peers that could not be built, and why
	say           func(format string, args ...any)
	probe         func() (probe.Reading, error) // nil to probe this machine
	previous      *report.Report                // the report that -only updates, or nil
}

// run measures, and saves the report after each row. If interrupted, it returns a partial report.
func (c *comparison) run(ctx context.Context) (r *report.Report, err error) {
	data, err := os.MkdirTemp(c.data, "versus-")
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(data)) }()
	if c.quick { // a smoke test ignores machine noise
		c.probe = func() (probe.Reading, error) { return probe.Reading{CPU: 1, Flush: 1, Ping: 1}, nil }
	}
	if c.probe == nil {
		taker, err := probe.NewTaker(filepath.Join(data, "probe"))
		if err != nil {
			return nil, err
		}
		defer func() { _ = taker.Close() }() // its file is removed with the directory
		c.probe = taker.Take
	}
	m := &measurer{root: c.root, binaries: c.binaries, data: data, missing: c.missing, cells: map[string]cell{}}
	procs := "left to each process"
	if c.procs > 0 {
		procs = strconv.Itoa(c.procs)
		m.env = []string{"GOMAXPROCS=" + procs}
	}
	tables := make([]table.Row, len(c.rows))
	for i, r := range c.rows {
		tables[i] = r.Row
		for _, x := range r.cells {
			x.limit = c.limit(r)
			m.cells[x.ID] = x
		}
	}
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // our collections must not compete with the measured processes
	begin, machine := time.Now(), report.ThisMachine(data)
	summarize := func(log *rounds.Log) *report.Report {
		return &report.Report{
			When: begin, Took: time.Since(begin).Round(time.Second).String(), Command: c.command, Quick: c.quick,
			Rounds: c.rounds, Cell: c.duration.String(), Procs: procs, Machine: machine, Guide: guide(c.root, c.out),
			Systems: versions(tables, log), Rows: report.Sections(tables, log), Log: log,
		}
	}
	log, err := rounds.Run(ctx, tables, rounds.Options{
		Rounds: c.rounds, Measure: m.measure, Probe: c.probe, Wait: program.Sleep, Say: c.say,
		Save: func(log *rounds.Log) error { return c.save(summarize(log)) },
	})
	if len(log.Records) == 0 {
		return nil, errors.Join(err, errors.New("nothing was measured"))
	}
	return summarize(log), err
}

// limit returns the time after which a cell of the row fails, so that a hang does not end the run.
func (c *comparison) limit(r row) time.Duration {
	if r.Rounds == 1 || r.slow {
		return 3*time.Minute + time.Duration(c.kills)*30*time.Second
	}
	return time.Minute + 10*c.duration
}

// makeAll builds our programs and the peers that the rows need. It returns why peers could not be built.
func makeAll(ctx context.Context, root, binaries string, rows []row, say func(string, ...any)) (missing map[string]string, err error) {
	say("building margay and the benchmark programs")
	if err := build.Ours(ctx, root, binaries, "margay", "limits", "driver", "keys", "queues", "replicated", "kafka", "processor", "lossy"); err != nil {
		return nil, err
	}
	needed := map[string]bool{}
	for _, r := range rows {
		for _, c := range r.cells {
			needed[c.needs] = true
		}
	}
	missing = map[string]string{}
	for _, name := range []string{"nats", "etcd", "redis", "rabbitmq"} {
		if !needed[name] {
			continue
		}
		say("building %s", name)
		if err := build.Peer(ctx, root, binaries, name); err != nil {
			if ctx.Err() != nil {
				return nil, ctx.Err()
			}
			missing[name] = readable(err.Error(), root, binaries, "")
		}
	}
	return missing, nil
}
