// SPDX-License-Identifier: Apache-2.0

// Command soak runs a real node under load, restarts and retention for a given time. It fails if a
// guarantee is violated or the node's resource use grows. With -chaos it then does the same to a
// cluster under faults. See docs/contributing/soak.md.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"margay.dev/cluster/history"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := command(ctx, os.Args[1:], os.Stdout, os.Stderr)
	stop()
	os.Exit(code)
}

// command runs the program and returns its exit code: 0 if the run passed, 1 if it failed, and 2
// for a usage error.
func command(ctx context.Context, args []string, stdout, stderr io.Writer) int {
	cfg, err := parse(args, stderr)
	if err != nil {
		if !errors.Is(err, flag.ErrHelp) {
			_, _ = fmt.Fprintln(stderr, "soak:", err)
		}
		return 2
	}
	progress := stdout
	if cfg.JSON {
		progress = stderr // stdout gets only the report
	}
	p, err := run(ctx, cfg, progress)
	if err != nil {
		_, _ = fmt.Fprintln(stderr, "soak:", err)
		return 2
	}
	if cfg.Chaos && p.OK {
		if err := p.soakCluster(ctx); err != nil {
			p.OK, p.Problems = false, append(p.Problems, err.Error())
		}
	}
	p.print()
	if cfg.JSON {
		enc := json.NewEncoder(stdout)
		enc.SetIndent("", "  ")
		if err := enc.Encode(p); err != nil {
			return 1
		}
	}
	if !p.OK {
		return 1
	}
	return 0
}

// run performs one soak run.
func run(ctx context.Context, cfg *config, progress io.Writer) (*report, error) {
	dir, remove, err := makeRunDir(cfg.Dir)
	if err != nil {
		return nil, err
	}
	defer remove()
	printf := func(format string, args ...any) { _, _ = fmt.Fprintf(progress, format, args...) }
	h := &harness{ctx: context.WithoutCancel(ctx), dir: dir}
	r := &soak{
		cfg: cfg, harness: h, ledger: history.NewLedger(), block: block(), printf: printf,
		report: &report{Config: cfg, printf: printf},
	}
	r.report.Problems = h.run(func() { r.execute(ctx) })
	for _, v := range r.ledger.Violations() {
		r.report.Violations = append(r.report.Violations, v.String())
	}
	r.report.Summary = r.String()
	r.report.judge()
	return r.report, nil
}
