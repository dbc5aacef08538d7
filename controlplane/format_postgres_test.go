// SPDX-License-Identifier: Apache-2.0

//go:build linux

package controlplane

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"margay.dev/controlplane/internal/postgres"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/wire/control"
	"margay.dev/wire/wait"
)

func TestPostgresIsMigratedOnlyOnceEarlierInstancesHaveStopped(t *testing.T) {
	t.Parallel()
	p, url := newPlanes(t), postgrestest.Schema(t, postgrestest.URL(t))
	db := value(postgres.Open(t.Context(), postgres.Source{URL: url}))
	earlier := value(store.Open(t.Context(), db, store.Options{Shared: true}))
	defer earlier.Close()
	p.check(earlier.Transact(t.Context(), func(tx *store.Tx) error {
		tx.PutMeta(store.Meta{Cluster: "lab"})
		tx.RaiseFormat(6, 0)
		return nil
	}))
	before := earlier.Head()
	running, stop := context.WithCancel(t.Context())
	var monitor sync.WaitGroup
	monitor.Go(func() {
		for ; running.Err() == nil; wait.Sleep(running, 10*time.Millisecond) {
			_ = db.Writable(t.Context()) // only the attempt matters
		}
	})
	// runUntilReady returns nil if the instance has started.
	runUntilReady := func() error {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		return Run(ctx, InstanceConfig{
			Name: "cp", Certs: p.certs, Postgres: url, Listener: value(net.Listen("tcp", "127.0.0.1:0")),
			Ready: func(InstanceInfo) { cancel() },
		})
	}
	err := runUntilReady()
	stop()
	monitor.Wait()
	p.check(earlier.Refresh(t.Context()))
	if !errors.Is(err, control.ErrEarlierFormat) || earlier.Head() != before {
		t.Fatalf("got %v, and the catalog went from %v to %v", err, before, earlier.Head())
	}

	var instances sync.WaitGroup
	for range 3 {
		instances.Go(func() {
			if err := runUntilReady(); err != nil {
				t.Error(err)
			}
		})
	}
	instances.Wait()
	rows, _, err := db.Load(t.Context(), store.Head{})
	p.check(err)
	if !slices.ContainsFunc(rows, func(r store.Row) bool { return r.Key == "format" && strings.Contains(string(r.Value), `"version":9`) }) {
		t.Error("the catalog was not migrated")
	}
}
