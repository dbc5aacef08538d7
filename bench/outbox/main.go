// SPDX-License-Identifier: Apache-2.0

// Command outbox starts a node and a Postgres, and measures the relay of a Postgres outbox: its delay from
// a commit to the handler and its rate, each compared with a direct push, and how it scales with a backlog.
// Both servers flush. Postgres keeps its files in $TMPDIR.
package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"time"

	_ "github.com/jackc/pgx/v5/stdlib" // the driver "pgx"

	"margay.dev/bench/internal/life"
	"margay.dev/bench/internal/program"
	"margay.dev/client/outbox"
	"margay.dev/controlplane/pgserver"
)

func main() { program.Main("outbox", run) }

// options are the flags.
type options struct {
	life.Options
	rows, rate int
	duration   time.Duration
}

func run(ctx context.Context, args []string, out, errOut io.Writer) (err error) {
	var o options
	fs := program.Flags("outbox", errOut)
	fs.IntVar(&o.rows, "rows", 20_000, "rows of the small backlog, up to 100000; the large one has ten times as many")
	fs.IntVar(&o.rate, "rate", 200, "transactions a second while the delay is measured")
	fs.DurationVar(&o.duration, "duration", 8*time.Second, "length of each measurement of the delay")
	if err := o.Parse(fs, args); err != nil {
		return err
	}
	if o.Quick {
		o.rows, o.duration = min(o.rows, 200), min(o.duration, time.Second/2)
	}
	if o.rows < 1 || o.rows > 100_000 || o.transactions() < 1 {
		return errors.New("want 1 to 100000 rows, and at least one transaction (-h lists the flags)")
	}
	server, err := pgserver.Create(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, server.Remove(context.WithoutCancel(ctx))) }()
	server.Fsync = true
	if err := server.Start(ctx); err != nil {
		return err
	}
	db, err := sql.Open("pgx", server.URL())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	db.SetMaxIdleConns(writers + 2)
	if _, err := db.ExecContext(ctx, outbox.Schema+"CREATE TABLE orders (id int)"); err != nil {
		return err
	}
	return o.WithNode(ctx, func(n *life.Node) error {
		b := &bench{options: o, node: n, db: db, report: program.Progress(out)}
		return life.RunSteps(ctx, errOut, 10*time.Minute, []life.Step{
			{What: fmt.Sprintf("delay at %d transactions a second", o.rate), Do: b.delays},
			{What: "rate with default settings", Do: b.rates},
			{What: "backlogs with max_dedup_ids raised", Do: b.backlogs},
		})
	})
}

func (o *options) transactions() int { return int(float64(o.rate) * o.duration.Seconds()) }

// bench is a run with its servers.
type bench struct {
	options
	node   *life.Node
	db     *sql.DB
	report func(format string, args ...any)
}
