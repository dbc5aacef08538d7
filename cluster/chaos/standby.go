// SPDX-License-Identifier: Apache-2.0

package chaos

import (
	"context"
	"fmt"
	"time"

	"margay.dev/cluster/local"
	"margay.dev/wire/control"
)

// standbyKinds returns the faults that need [Config.Standby].
func standbyKinds() []kind {
	return []kind{
		{name: "postgres-freeze", inject: target.freezePostgres, overlaps: true, outage: true, standby: true},
		{name: "postgres-failover", inject: target.failOverPostgres, await: target.awaitCatalog, overlaps: true, outage: true, standby: true},
	}
}

func (t target) running(name string) bool {
	p, _ := t.Process(name) // the name exists
	return p.State == local.Running
}

// freezePostgres freezes either server. Commits wait in both cases.
func (t target) freezePostgres(ctx context.Context) (string, error) {
	name := pick(t.rng, []string{local.Postgres, local.Standby})
	if !t.running(name) { // the round's first fault has hit it, and left the other one running
		name = without([]string{local.Postgres, local.Standby}, name)[0]
	}
	return name, t.Freeze(ctx, name)
}

func (t target) failOverPostgres(ctx context.Context) (string, error) {
	if err := t.Resume(ctx, local.Standby); err != nil { // the round's first fault may have frozen it
		return "", err
	}
	if t.rng.IntN(4) == 0 || !t.running(local.Postgres) {
		return "standby promoted", t.FailOver(ctx)
	}
	if err := t.Freeze(ctx, local.Postgres); err != nil {
		return "", err
	}
	return "primary frozen, standby promoted", t.FailOver(ctx)
}

// awaitCatalog waits for a request that needs the database to succeed.
func (t target) awaitCatalog(ctx context.Context) error {
	for start := time.Now(); ; time.Sleep(100 * time.Millisecond) {
		_, err := t.Control().Tenancy().Tenants().Get(ctx, control.DefaultTenant)
		if err == nil {
			return nil
		}
		if time.Since(start) > patience {
			return fmt.Errorf("the control plane does not use the promoted standby: %w", err)
		}
	}
}
