// SPDX-License-Identifier: Apache-2.0

// Command billing is an application to run under `margay cluster sweep`. Its worker takes orders, audits
// each, and charges it once. The charges are files in $CHAOS_DIR, which stand for a database.
//
//	go build -o billing ./examples/billing
//	margay cluster sweep --setup './billing setup' --app './billing -bug marker work' \
//	  --check './billing check' -- ./billing order
//
// With -kafka, the worker is a Kafka client. worker.py is the same worker over HTTP. Each bug passes
// an ordinary test, and a fault after the audit exposes it:
//
//	-bug marker    crash     marks an order as done before it charges it
//	-bug unknown   unknown   drops an order after any error, as if its audit had certainly failed;
//	                         with -kafka, the fault is refuse
//	-bug race      pause     looks for a charge, and adds one later; it needs two workers
//	-bug timeout   delay     drops an order whose audit takes 1.5 s
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"
)

const (
	orderCount   = 4
	auditTimeout = 1500 * time.Millisecond
)

func main() {
	bug := flag.String("bug", "", "marker, unknown, race or timeout")
	kafka := flag.Bool("kafka", false, "use a Kafka client, and a stream instead of a queue")
	flag.Parse()
	if err := run(flag.Arg(0), ledger{os.Getenv("CHAOS_DIR"), *bug}, *kafka); err != nil {
		log.Fatal(err)
	}
}

func run(command string, l ledger, kafka bool) error {
	if l.dir == "" {
		return errors.New("run this program under `margay cluster sweep`")
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	switch {
	case command == "setup":
		return setup(ctx, kafka)
	case command == "order":
		return order(ctx)
	case command == "work" && kafka:
		return workOverKafka(ctx, l)
	case command == "work":
		return work(ctx, l)
	case command == "check":
		return l.check()
	}
	return errors.New("want setup, order, work or check")
}

func orderName(n int) string { return fmt.Sprint("order-", n) }

// ledger holds the charges.
type ledger struct{ dir, bug string }

// bill audits and charges an order. If it returns an error, the order must be delivered again.
func (l ledger) bill(ctx context.Context, order string, audit func(context.Context) error) error {
	charge := order + ".charge" // a repeat writes the same file, so it charges nothing more
	switch l.bug {
	case "marker":
		if err := os.Mkdir(filepath.Join(l.dir, order+".done"), 0o700); errors.Is(err, os.ErrExist) {
			return nil
		}
	case "race":
		if l.charges(order) > 0 {
			return nil
		}
		charge += fmt.Sprint(os.Getpid())
	case "timeout":
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, auditTimeout)
		defer cancel()
	}
	if err := audit(ctx); err != nil {
		if l.bug == "unknown" || (l.bug == "timeout" && ctx.Err() != nil) {
			return nil
		}
		return err
	}
	return os.WriteFile(filepath.Join(l.dir, charge), nil, 0o600)
}

func (l ledger) charges(order string) int {
	found, _ := filepath.Glob(filepath.Join(l.dir, order+".charge*")) // the pattern is valid
	return len(found)
}

// check returns an error unless each order was charged once.
func (l ledger) check() (err error) {
	for n := range orderCount {
		if charges := l.charges(orderName(n)); charges != 1 {
			err = errors.Join(err, fmt.Errorf("%s was charged %d times", orderName(n), charges))
		}
	}
	return err
}
