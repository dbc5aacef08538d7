// SPDX-License-Identifier: Apache-2.0

//go:build linux

package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/postgrestest"
)

// commitWithoutStandby stops the standby, and returns once a commit is waiting for it.
func commitWithoutStandby(t *testing.T, db *DB, primary, standby *postgrestest.Server) <-chan error {
	t.Helper()
	must(0, standby.Kill(t.Context()))
	result := make(chan error, 1)
	go func() { result <- db.Commit(t.Context(), store.Head{}, store.Head{Version: 1, Tag: "t"}, nil) }()
	for start := time.Now(); !waitsForStandby(t, primary); time.Sleep(10 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			t.Fatal("no commit waits for the standby")
		}
	}
	return result
}

func waitsForStandby(t *testing.T, primary *postgrestest.Server) bool {
	t.Helper()
	return primary.Execute(t.Context(), `SELECT 1 / count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`) == nil
}

func TestFailoverAbandonsCommitOnOldPrimary(t *testing.T) {
	t.Parallel()
	primary := postgrestest.New(t)
	standby := postgrestest.NewStandby(t, primary)
	// The standby is listed first, without target_session_attrs.
	url, _, _ := strings.Cut(standby.FailoverURL(primary), "&")
	db := must(Open(t.Context(), Source{URL: url}))
	defer db.Close()
	result := commitWithoutStandby(t, db, primary, standby)
	must(0, errors.Join(primary.Freeze(), standby.Start(t.Context()), standby.Promote(t.Context())))
	for start := time.Now(); db.Writable(t.Context()) != nil; {
		if time.Since(start) > time.Minute {
			t.Fatal(db.Writable(t.Context()))
		}
	}
	if err := <-result; !errors.Is(err, catalog.ErrUncertain) || !errors.Is(err, errReplaced) {
		t.Errorf("the commit on the old primary: %v", err)
	}
	must(0, db.Commit(t.Context(), store.Head{}, store.Head{Version: 1, Tag: "t"}, nil))
}

func TestAbandonedCommitStaysInvisibleUntilReplicated(t *testing.T) {
	t.Parallel()
	primary := postgrestest.New(t)
	standby := postgrestest.NewStandby(t, primary)
	db := must(Open(t.Context(), Source{URL: primary.URL()}))
	conn := db.idle[forStore].Load()
	result := commitWithoutStandby(t, db, primary, standby)
	conn.server.replace() // has the effect of the timeout
	if err := <-result; !errors.Is(err, catalog.ErrUncertain) {
		t.Fatal(err)
	}
	select { // a cancelled commit would end, and the server would then close the connection
	case <-conn.PgConn().CleanupDone():
	case <-time.After(time.Second):
	}
	if !waitsForStandby(t, primary) {
		t.Error("the commit has ended without the standby")
	}
}

func TestHangingHostIsNotAwaitedByEachRequest(t *testing.T) {
	t.Parallel()
	silent := must(net.Listen("tcp", "127.0.0.1:0"))
	db := &DB{source: Source{URL: fmt.Sprintf("postgres://u@%s/db?connect_timeout=1", silent.Addr())}}
	if err := db.Writable(t.Context()); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatal(err)
	}
	db.hangEnd = db.hangEnd.Add(time.Minute) // for a slow machine
	must(0, silent.Close())
	if _, _, err := db.Load(t.Context(), store.Head{}); !errors.Is(err, context.DeadlineExceeded) || !errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("got %v, want the earlier timeout", err)
	}
}

func TestOpenNamesMisconfiguration(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	must(0, server.Execute(t.Context(), `CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0`,
		`CREATE ROLE guest LOGIN PASSWORD 'guest'`, `REVOKE CREATE ON SCHEMA public FROM PUBLIC`))
	for url, want := range map[string]string{
		strings.Replace(server.URL(), "/postgres?", "/latin?", 1):                  "UTF8",
		strings.Replace(server.URL(), "margay:"+server.Password, "guest:guest", 1): "owner",
		server.URL() + "&search_path=missing":                                      "schema",
	} {
		if _, err := Open(t.Context(), Source{URL: url}); errors.Is(err, catalog.ErrUnavailable) || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want a final error about %s", err, want)
		}
	}
	// The first host refuses the password, but the second may accept it once it is up.
	url := fmt.Sprintf("postgres://margay:new@127.0.0.1:%d/postgres?sslmode=disable", server.Port)
	if _, err := Open(t.Context(), Source{URL: url}); err == nil || errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("a wrong password: %v", err)
	}
	down := must(net.Listen("tcp", "127.0.0.1:0"))
	must(0, down.Close())
	url = strings.Replace(url, "/postgres?", fmt.Sprintf(",%s/postgres?", down.Addr()), 1)
	if _, err := Open(t.Context(), Source{URL: url}); !errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("a wrong password on one of two hosts: %v", err)
	}
}
