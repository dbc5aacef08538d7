// SPDX-License-Identifier: Apache-2.0

// Command signup is a service that stores each new user in Postgres, and welcomes them with a job. The
// user and the job are in one transaction, through an outbox, so a crash loses neither without the other.
//
//	export DATABASE_URL=postgres://localhost/signup   # a database that this program may clear
//	go build -o signup ./examples/signup
//	margay cluster sweep --setup './signup setup' --app './signup serve' --check './signup check' -- ./signup test
//
// With -bug, the service pushes the job after its commit instead. That passes an ordinary test, and fails
// the sweep.
package main

import (
	"context"
	"errors"
	"flag"
	"log"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/jackc/pgx/v5/stdlib"
	"golang.org/x/sync/errgroup"

	"margay.dev/client"
	"margay.dev/client/outbox"
	"margay.dev/wire/control"
)

// service holds the connections and the flags.
type service struct {
	pool    *pgxpool.Pool
	cluster control.Context
	margay  *client.Client // nil unless the service is serving
	listen  string
	bug     bool
}

func main() {
	var s service
	flag.StringVar(&s.listen, "listen", "127.0.0.1:8080", "address of the service")
	flag.BoolVar(&s.bug, "bug", false, "push each job after the commit")
	flag.Parse()
	if err := s.run(flag.Arg(0)); err != nil {
		log.Fatal(err)
	}
}

func (s *service) run(command string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	url, contextFile := os.Getenv("DATABASE_URL"), os.Getenv("MARGAY_CONTEXT")
	if url == "" || contextFile == "" {
		return errors.New("set DATABASE_URL, and MARGAY_CONTEXT to a node's context.yaml")
	}
	cluster, err := control.LoadContext(contextFile)
	if err != nil {
		return err
	}
	s.cluster = *cluster
	if s.pool, err = pgxpool.New(ctx, url); err != nil {
		return err
	}
	defer s.pool.Close()
	switch command {
	case "setup":
		return s.setup(ctx)
	case "serve":
		return s.serve(ctx)
	case "test":
		return s.test(ctx)
	case "check":
		return s.check(ctx)
	}
	return errors.New("want setup, serve, test or check")
}

// serve runs the relay, the worker and the HTTP server until ctx ends or one of them fails.
func (s *service) serve(ctx context.Context) (err error) {
	if s.margay, err = client.Connect(ctx, "", client.WithContext(s.cluster)); err != nil {
		return err
	}
	defer s.margay.Close()
	g, running := errgroup.WithContext(ctx)
	g.Go(func() error { return s.relay(running) })
	g.Go(func() error { return s.work(running) })
	g.Go(func() error { return s.serveHTTP(running) })
	if err := g.Wait(); ctx.Err() == nil {
		return err
	}
	return nil
}

// serveHTTP handles PUT /users/NAME, which a caller may repeat.
func (s *service) serveHTTP(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /users/{name}", func(w http.ResponseWriter, r *http.Request) {
		signUp := s.signUp
		if s.bug {
			signUp = s.signUpAndPush
		}
		if err := signUp(r.Context(), r.PathValue("name")); err != nil {
			log.Print(err)
			http.Error(w, "try again", http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: s.listen, Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })() // ListenAndServe reports the end
	return server.ListenAndServe()
}

const insertUser = `INSERT INTO signup_users (name) VALUES ($1) ON CONFLICT DO NOTHING`

// signUp commits a new user together with the job that welcomes them.
func (s *service) signUp(ctx context.Context, name string) error {
	return pgx.BeginFunc(ctx, s.pool, func(tx pgx.Tx) error {
		inserted, err := tx.Exec(ctx, insertUser, name)
		if err != nil {
			return err
		}
		if inserted.RowsAffected() == 0 { // a repeated request
			return nil
		}
		query, args := outbox.Message{Log: "welcomes", Value: []byte(name)}.Insert()
		_, err = tx.Exec(ctx, query, args...)
		return err
	})
}

// signUpAndPush is wrong. If the push fails, the user exists without a job, and a repeat changes nothing.
func (s *service) signUpAndPush(ctx context.Context, name string) error {
	inserted, err := s.pool.Exec(ctx, insertUser, name)
	if err != nil {
		return err
	}
	if inserted.RowsAffected() == 0 {
		return nil
	}
	_, err = s.margay.Queue("welcomes").Push(ctx, client.Record{Value: []byte(name)})
	return err
}

// relay publishes the committed jobs. Every instance of the service may run it.
func (s *service) relay(ctx context.Context) error {
	db := stdlib.OpenDBFromPool(s.pool)
	return errors.Join(outbox.Relay(ctx, db, s.margay, outbox.Config{}), db.Close())
}

// work welcomes users. A job can be delivered twice, so its effect must tolerate a repeat.
func (s *service) work(ctx context.Context) error {
	jobs, err := s.margay.Queue("welcomes").Consume(ctx, "greeters")
	if err != nil {
		return err
	}
	return jobs.Handle(ctx, 4, func(ctx context.Context, m *client.Message) error {
		_, err := s.pool.Exec(ctx, `UPDATE signup_users SET welcomed = true WHERE name = $1`, string(m.Value))
		return err
	})
}
