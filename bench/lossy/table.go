// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"margay.dev/bench/internal/launch"
	"margay.dev/bench/internal/linkrows"
	"margay.dev/bench/internal/program"
	"margay.dev/bench/internal/systems"
	"margay.dev/internal/netem"
	"margay.dev/wire/control"
)

const allRows = "worker,gets,import,mirror,first,steady,zones"

// table is one run of `lossy table`. Its namespace is private, so the ports are fixed.
type table struct {
	binaries, dir string
	only          []string
	path          *netem.Path // between clients and the single servers
	node          control.Context
	progress      func(format string, args ...any)

	mu       sync.Mutex
	failures error // Margay's failed cells
}

func runTable(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	t := &table{progress: program.Progress(errOut)}
	fs := program.Flags("lossy table", errOut)
	fs.StringVar(&t.binaries, "binaries", "bin", "directory containing margay and nats")
	only := fs.String("only", allRows, "rows to run")
	if err := fs.Parse(args); err != nil {
		return err
	}
	if fs.NArg() > 0 {
		return fmt.Errorf("%q is not a flag", fs.Arg(0))
	}
	t.only = strings.Split(*only, ",")
	for _, row := range t.only {
		if !slices.Contains(strings.Split(allRows, ","), row) {
			return fmt.Errorf("row %q: want some of %s", row, allRows)
		}
	}
	if t.binaries, err = filepath.Abs(t.binaries); err != nil {
		return err
	}
	if t.dir, err = os.MkdirTemp("", "margay-links"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(t.dir)) }()
	file, err := createDevice(ctx, "cubic")
	if err != nil {
		return err
	}
	t.path = netem.NewPath(1)
	ended := make(chan error, 1)
	go func() { ended <- (&link{path: t.path}).relay(ctx, file) }()
	return errors.Join(t.serve(ctx, out), file.Close(), <-ended)
}

// serve runs the rows while a single server of each system is up.
func (t *table) serve(ctx context.Context, out io.Writer) error {
	cmd := systems.Binaries(t.binaries).Margay(systems.Load{}).Serve(t.dir)
	cmd.Argv = append(cmd.Argv, "--listen", "0.0.0.0:7420", "--http", "0.0.0.0:7421", "--advertise", farAddress)
	margay, err := launch.Start(ctx, cmd)
	if err != nil {
		return err
	}
	defer margay.Stop()
	node, err := control.LoadContext(filepath.Join(t.dir, "data", "context.yaml"))
	if err != nil {
		return err
	}
	t.node = *node
	nats, err := launch.Start(ctx, t.nats("serve", "-tls", "-addr", "0.0.0.0:4222", "-dir", filepath.Join(t.dir, "nats")))
	if err != nil {
		return err
	}
	defer nats.Stop()
	_, err = io.WriteString(out, t.rows(ctx))
	return errors.Join(err, t.failures)
}

// rows returns both tables as Markdown.
func (t *table) rows(ctx context.Context) string {
	long := netem.Link{Delay: linkrows.LongTrip / 2}
	distant := t.clientRow(ctx, "mirror", "`Mirror` of 2 MB at 150 ms: round trips", long, withToken) +
		t.clientRow(ctx, "first", "A new client's first publish at 150 ms: round trips", long, withToken) +
		t.clientRow(ctx, "first", "The same, if it first exchanges an API key for a token", long, withKey) +
		t.clientRow(ctx, "steady", "200 records a second at 150 ms: median round trips", long, withToken)

	// The thin links' rows take minutes and next to no CPU, and the clusters have links of their own.
	worker := make(chan string, 1)
	go func() {
		thin := netem.Link{Delay: 10 * time.Millisecond, Rate: linkrows.WorkerRate}
		rows := t.clientRow(ctx, "worker", "A worker with jobs of 200 KiB at 2 Mbit/s: share of the link", thin, withToken)
		thin.Rate = linkrows.GetsRate
		worker <- rows + t.clientRow(ctx, "gets", "Small gets during one of 7 MiB at 4 Mbit/s: the slowest, and the large one's share of the link", thin, withToken)
	}()
	imports, zones := t.importRow(ctx), t.zoneRows(ctx)
	return heading("Work", "Margay, QUIC", "Margay, TLS", "JetStream") + <-worker + imports + distant + zones
}

func line(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func heading(cells ...string) string {
	return line(cells...) + line(slices.Repeat([]string{"---"}, len(cells))...)
}

// clientRow measures a row whose link is between the client and a single server.
func (t *table) clientRow(ctx context.Context, row, title string, shape netem.Link, auth credential) string {
	if !slices.Contains(t.only, row) {
		return ""
	}
	if err := t.path.Set(shape); err != nil {
		return line(title, t.cell(row, "", err))
	}
	cells := []string{title}
	for _, transport := range []string{"quic", "tls"} {
		result, err := measureMargay(ctx, row, t.node, transport, auth)
		cells = append(cells, t.cell(row+"/"+transport, result, err))
	}
	jetStream := "no such step"
	if auth == withToken {
		jetStream = t.natsCell(ctx, row, "127.0.0.1:4222", farAddress+":4222", filepath.Join(t.dir, "nats", "certificate.pem"))
	}
	return line(append(cells, jetStream)...)
}

// cell returns the text of one of Margay's cells, and keeps its error for the exit code.
func (t *table) cell(name, result string, err error) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if err != nil {
		result = "failed"
		t.failures = errors.Join(t.failures, fmt.Errorf("%s: %w", name, err))
	}
	t.progress("%s: %s", name, result)
	return result
}
