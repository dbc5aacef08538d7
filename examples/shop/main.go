// SPDX-License-Identifier: Apache-2.0

// Command shop is a whole service on Postgres and Margay. An order takes these steps:
//
//  1. orders.go stores the order and its payment job in one transaction, through an outbox.
//  2. payments.go works on the job within the provider's rate, and records a sale.
//  3. revenue.go sums the sales in a read model. One instance does that at a time, under a lock.
//
// Run any number of instances. With `margay serve` running:
//
//	export DATABASE_URL=postgres://localhost/shop
//	go build -o shop ./examples/shop
//	./shop setup && ./shop serve &
//	curl -X PUT -d '{"customer": "ada", "cents": 1250}' localhost:8080/orders/1
//	curl localhost:8080/revenue/ada
//	./shop rebuild   # sums the sales again
package main

import (
	"context"
	_ "embed"
	"errors"
	"flag"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/client/outbox"
)

// shop holds the connections and the flags of one instance.
type shop struct {
	db      *pgxpool.Pool
	margay  *client.Client
	relayed outbox.State
	listen  string
	lockTTL time.Duration
}

func main() {
	var s shop
	flag.StringVar(&s.listen, "listen", "127.0.0.1:8080", "address of the service")
	flag.DurationVar(&s.lockTTL, "lock-ttl", 15*time.Second, "time that a crashed instance keeps the read model")
	flag.Parse()
	if err := s.run(flag.Arg(0)); err != nil {
		log.Fatal(err)
	}
}

func (s *shop) run(command string) (err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if s.db, err = openDatabase(ctx, os.Getenv("DATABASE_URL")); err != nil {
		return err
	}
	defer s.db.Close()
	if s.margay, err = client.ConnectDefault(ctx); err != nil {
		return err
	}
	defer s.margay.Close()

	switch command {
	case "setup":
		logs, err := admin.Default()
		if err != nil {
			return err
		}
		defer logs.Close()
		return s.setup(ctx, logs)
	case "serve":
		return s.serve(ctx)
	case "rebuild":
		return s.rebuildRevenue(ctx)
	}
	return errors.New("want setup, serve or rebuild")
}

func openDatabase(ctx context.Context, url string) (*pgxpool.Pool, error) {
	if url == "" {
		return nil, errors.New("set DATABASE_URL")
	}
	cfg, err := pgxpool.ParseConfig(url)
	if err != nil {
		return nil, err
	}
	// An instance that freezes in a transaction would otherwise block the lock's next holder.
	cfg.ConnConfig.RuntimeParams["idle_in_transaction_session_timeout"] = "15s"
	return pgxpool.NewWithConfig(ctx, cfg)
}

//go:embed schema.sql
var schema string

// setup creates the tables and the logs, unless they exist. It gives only the settings that the code
// depends on, so an operator may tune all others.
func (s *shop) setup(ctx context.Context, logs *admin.Client) error {
	if _, err := s.db.Exec(ctx, outbox.Schema+schema); err != nil {
		return err
	}
	if _, err := logs.EnsureQueue(ctx, admin.QueueSpec{Name: "payments"}); err != nil {
		return err
	}
	if _, err := logs.EnsureStream(ctx, admin.StreamSpec{Name: "sales"}); err != nil {
		return err
	}
	_, err := logs.EnsureCache(ctx, admin.CacheSpec{Name: "locks"})
	return err
}

// serve runs until ctx ends or one part fails. Each part then finishes the work that it has started.
func (s *shop) serve(ctx context.Context) error {
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error { return s.serveHTTP(ctx) })
	g.Go(func() error { return s.relay(ctx) })
	g.Go(func() error { return s.takePayments(ctx) })
	g.Go(func() error { return s.keepRevenue(ctx) })
	return g.Wait()
}

// relay publishes the outbox. It has its own connections, so that it cannot starve the requests.
func (s *shop) relay(ctx context.Context) error {
	db := stdlib.OpenDB(*s.db.Config().ConnConfig)
	err := outbox.Relay(ctx, db, s.margay, outbox.Config{State: &s.relayed})
	return errors.Join(err, db.Close())
}
