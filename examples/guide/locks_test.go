// SPDX-License-Identifier: Apache-2.0

package guide

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"margay.dev/client"
	"margay.dev/client/admin"
	"margay.dev/cluster/margaytest"
	"margay.dev/controlplane/postgrestest"
)

// connectWithFences connects to an empty schema, and creates the table that the guide shows.
func connectWithFences(t *testing.T) *pgx.Conn {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see files outside the module
	page, err := os.ReadFile("../../docs/guide/caches.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "```sql\n")
	table, _, _ = strings.Cut(table, "```")
	db, err := pgx.Connect(t.Context(), postgrestest.URL(t))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = db.Close(context.Background()) })
	if _, err := db.Exec(t.Context(), table); err != nil {
		t.Fatal(err)
	}
	return db
}

func TestPostgresRejectsAFormerHolder(t *testing.T) {
	db, n := connectWithFences(t), margaytest.Start(t)
	ctx, c := t.Context(), n.Connect()
	if _, err := n.Admin().EnsureCache(ctx, admin.CacheSpec{Name: "locks"}); err != nil {
		t.Fatal(err)
	}
	var fences []client.LockFence
	write := func(ctx context.Context, fence client.LockFence) error {
		fences = append(fences, fence)
		return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return checkFence(ctx, tx, "reports", fence) })
	}
	if err := errors.Join(locked(ctx, c, write), locked(ctx, c, write)); err != nil {
		t.Fatal(err)
	}
	if err := write(ctx, fences[1]); err != nil {
		t.Errorf("the latest holder's second write: %v", err)
	}

	terms := 0
	err := campaign(ctx, c, func(ctx context.Context, fence client.LockFence) error {
		if terms++; terms == 1 {
			return write(ctx, fences[0])
		}
		return write(ctx, fence)
	})
	if err != nil || terms != 2 {
		t.Errorf("got %v after %d terms, want a second term after the former holder's write was rejected", err, terms)
	}
}
