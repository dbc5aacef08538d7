// SPDX-License-Identifier: Apache-2.0

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"time"
)

func (s *shop) routes() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /orders/{id}", s.putOrder)
	mux.HandleFunc("GET /revenue/{customer}", s.getRevenue)
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, r *http.Request) {
		if err := s.health(r.Context()); err != nil {
			unavailable(w, r, err)
		}
	})
	return mux
}

// serveHTTP serves until ctx ends, and then finishes the requests in progress.
func (s *shop) serveHTTP(ctx context.Context) error {
	server := &http.Server{Addr: s.listen, Handler: s.routes(), ReadTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.WithoutCancel(ctx), 10*time.Second)
	defer cancel()
	return server.Shutdown(grace)
}

// putOrder places an order. The caller may repeat the request.
func (s *shop) putOrder(w http.ResponseWriter, r *http.Request) {
	var o order
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, 1<<10)).Decode(&o)
	if err != nil || o.Customer == "" || o.Cents <= 0 {
		http.Error(w, `want {"customer": NAME, "cents": AMOUNT}`, http.StatusBadRequest)
		return
	}
	o.ID = r.PathValue("id")
	if err := s.placeOrder(r.Context(), o); err != nil {
		unavailable(w, r, err)
	}
}

func (s *shop) getRevenue(w http.ResponseWriter, r *http.Request) {
	var cents int64
	row := s.db.QueryRow(r.Context(), `SELECT coalesce(sum(cents), 0) FROM revenue WHERE customer = $1`, r.PathValue("customer"))
	if err := row.Scan(&cents); err != nil {
		unavailable(w, r, err)
		return
	}
	_, _ = fmt.Fprintln(w, cents) // the caller may have left
}

// health returns nil if Postgres and Margay respond, and the relay works.
func (s *shop) health(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return errors.Join(s.db.Ping(ctx), s.margay.Ping(ctx), s.relayed.Err())
}

func unavailable(w http.ResponseWriter, r *http.Request, err error) {
	slog.Warn("request failed", "route", r.Pattern, "error", err)
	http.Error(w, "try again", http.StatusServiceUnavailable)
}
