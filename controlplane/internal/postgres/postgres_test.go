// SPDX-License-Identifier: Apache-2.0

package postgres

import (
	"context"
	"crypto/aes"
	"crypto/cipher"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/identity"
	"margay.dev/controlplane/internal/catalogtest"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/postgrestest"
	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func sealedWith(key byte) store.Options {
	return store.Options{Shared: true, Seal: must(cipher.NewGCMWithRandomNonce(must(aes.NewCipher([]byte{31: key}))))}
}

func open(t *testing.T, url string) (*store.Store, *DB) {
	db := must(Open(t.Context(), Source{URL: url}))
	s := must(store.Open(t.Context(), db, sealedWith(1)))
	t.Cleanup(func() { s.Close() })
	return s, db
}

// direct returns a connection that bypasses the package.
func direct(t *testing.T, url string) *pgx.Conn {
	t.Helper()
	conn := must(pgx.Connect(t.Context(), url))
	t.Cleanup(func() { conn.Close(context.WithoutCancel(t.Context())) })
	return conn
}

func newLog(name string) control.Log { return control.Log{ID: batch.NewLogID(), Name: name, Shards: 1} }

func TestPostgres(t *testing.T) {
	server := postgrestest.URL(t)
	t.Run("Conformance", func(t *testing.T) {
		catalogtest.Run(t, func(t *testing.T) catalogtest.Opened {
			url := postgrestest.Schema(t, server)
			connect := func(t *testing.T) catalog.Store {
				s, _ := open(t, url)
				return s
			}
			return catalogtest.Opened{Store: connect(t), Reopen: connect}
		})
	})
	for name, test := range map[string]func(*testing.T, string){
		"ConcurrentStart": testConcurrentStart, "StalledWriter": testStalledWriter,
		"LateCommit": testLateCommit, "NewerSchema": testNewerSchema, "LongAbsence": testLongAbsence,
	} {
		t.Run(name, func(t *testing.T) { test(t, postgrestest.Schema(t, server)) })
	}
}

// Instances that start together migrate once and agree on one sealed signing key.
func testConcurrentStart(t *testing.T, url string) {
	var opened, done sync.WaitGroup
	issuers := make([]*identity.Issuer, 4)
	opened.Add(len(issuers))
	for i := range issuers {
		done.Go(func() {
			s, _ := open(t, url)
			opened.Done()
			opened.Wait()
			issuers[i] = must(identity.NewIssuer(t.Context(), s, "lab", time.Now))
		})
	}
	done.Wait()
	for _, issuer := range issuers {
		if _, err := issuers[0].Verify(must(issuer.Issue("me", "default", nil, time.Now().Add(time.Hour)))); err != nil {
			t.Error(err)
		}
	}
	s, _ := open(t, url)
	keys := must(s.SigningKeys(t.Context()))
	var stored string
	must(0, direct(t, url).QueryRow(t.Context(), `SELECT string_agg(value::text, '') FROM margay_rows`).Scan(&stored))
	if len(keys) != 1 || strings.Contains(stored, base64.StdEncoding.EncodeToString(keys[0].Seed)) {
		t.Errorf("%d keys in %s", len(keys), stored)
	}
	if _, err := store.Open(t.Context(), must(Open(t.Context(), Source{URL: url})), sealedWith(2)); !errors.Is(err, catalog.ErrForeign) {
		t.Errorf("open with a wrong secret: %v", err)
	}
}

// An instance that pauses between reading and writing neither blocks nor overwrites another.
func testStalledWriter(t *testing.T, url string) {
	a, _ := open(t, url)
	b, _ := open(t, url)
	refs := []control.ShardRef{{Log: must(a.Create(t.Context(), newLog("'; --\x00"), "n1")).ID}}
	var granted []brokerapi.Assignment
	overtake := sync.OnceFunc(func() { must(b.Lead(t.Context(), "n1", refs)) })
	must(0, a.Transact(t.Context(), func(tx *store.Tx) error {
		granted = tx.Lead("n1", refs)
		overtake()
		return nil
	}))
	if granted[0].Generation != 2 || a.Conflicts() != 1 {
		t.Errorf("generation %d after %d conflicts", granted[0].Generation, a.Conflicts())
	}
}

func testLateCommit(t *testing.T, url string) {
	reader, db := open(t, url)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	must(0, reader.Bind(ctx, "lab"))
	must(direct(t, url).Exec(ctx, `
		CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(random() / 50); RETURN NULL; END';
		CREATE TRIGGER slow AFTER INSERT ON margay_rows EXECUTE FUNCTION slow()`))
	after, seen := reader.Head().Version, 0
	tasks.Go(func() { db.Follow(ctx, reader) })
	const writers, each = 4, 8
	for w := range writers {
		s, _ := open(t, url)
		tasks.Go(func() {
			for i := range each {
				must(s.Create(ctx, newLog(fmt.Sprint(w, "-", i)), "n1"))
			}
		})
	}
	for after < 1+writers*each {
		c := must(reader.Changes(ctx, after))
		after, seen = c.Version, seen+len(c.Logs)
	}
	if seen != writers*each {
		t.Errorf("the feed delivered %d of %d logs", seen, writers*each)
	}
}

// An instance learns of deletions whether or not their commits are still retained.
func testLongAbsence(t *testing.T, url string) {
	ctx := t.Context()
	a, _ := open(t, url)
	b, _ := open(t, url)
	for _, commits := range []int{1, 1100} {
		if testing.Short() && commits > 1 {
			break
		}
		l := must(b.Create(ctx, newLog("s"), "n1"))
		must(0, errors.Join(a.Delete(ctx, catalog.NameOf(&l), 0, nil), a.Forget(ctx, l.ID)))
		for range commits {
			must(0, a.Transact(ctx, func(tx *store.Tx) error {
				tx.Record(control.Event{})
				return nil
			}))
		}
		if got, want := must(b.Snapshot(ctx)), must(a.Snapshot(ctx)); !reflect.DeepEqual(got, want) {
			t.Errorf("after %d commits: %+v, want %+v", commits, got, want)
		}
	}
	var rows int
	must(0, direct(t, url).QueryRow(ctx, `SELECT count(*) FROM margay_rows WHERE kind IN ('commit', 'event')`).Scan(&rows))
	if rows == 0 || rows > 1024+1000 {
		t.Errorf("%d rows of commits and events are retained", rows)
	}
}

func testNewerSchema(t *testing.T, url string) {
	open(t, url)
	must(direct(t, url).Exec(t.Context(), `INSERT INTO margay_migrations (version_id, is_applied) VALUES (99, true)`))
	if _, err := Open(t.Context(), Source{URL: url}); !errors.Is(err, catalog.ErrNewer) || errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("got %v", err)
	}
}

func TestUnverified(t *testing.T) {
	t.Setenv("PGSSLMODE", "")
	for url, want := range map[string]bool{
		"postgres://db.example.com/db":                     false,
		"postgres://127.0.0.1/db?sslmode=disable":          false,
		"postgres://db.example.com/db?sslmode=require":     true,
		"postgres://db.example.com/db?sslmode=verify-full": false,
	} {
		if (Source{URL: url}).Unverified() != want {
			t.Errorf("%s: want %v", url, want)
		}
	}
}
