// SPDX-License-Identifier: Apache-2.0

//go:build linux

package local

import (
	"errors"
	"testing"

	"margay.dev/controlplane/postgrestest"
)

func TestFailOverAndBack(t *testing.T) {
	first := postgrestest.New(t)
	c := &Cluster{database: &database{name: Postgres, server: first}}
	c.brokerList.Store(new([]*process))
	if err := c.FailOver(t.Context()); !errors.Is(err, ErrNoProcess) {
		t.Errorf("without a standby: %v", err)
	}
	c.standby = &standby{name: Standby, server: postgrestest.NewStandby(t, first), primary: c.database}
	expect := func(err error, state string) {
		t.Helper()
		if p, _ := c.Process(Standby); err != nil || p.State != state {
			t.Fatalf("the standby is %s, want %s: %v", p.State, state, err)
		}
	}
	ctx := t.Context()
	expect(errors.Join(first.Execute(ctx, "CREATE TABLE a ()"), c.Freeze(ctx, Postgres), c.FailOver(ctx)), Frozen)
	if c.FailOver(ctx) == nil {
		t.Fatal("the former primary was promoted")
	}
	expect(errors.Join(c.Postgres().Execute(ctx, "CREATE TABLE b ()"), c.Resume(ctx, Standby)), Stopped)
	expect(c.Start(ctx, Standby), Running)
	expect(errors.Join(c.Postgres().Execute(ctx, "CREATE TABLE c ()"), c.FailOver(ctx)), Stopped)
	expect(first.Execute(ctx, "DROP TABLE a, b, c"), Stopped)
}
