// SPDX-License-Identifier: Apache-2.0

//go:build linux

package postgres

import (
	"errors"
	"strings"
	"testing"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/controlplane/postgrestest"
)

func TestTablesAreFoundAlongTheSearchPath(t *testing.T) {
	t.Parallel()
	server := postgrestest.New(t)
	clusterAt := func(url, cluster string) string {
		s := must(store.Open(t.Context(), must(Open(t.Context(), Source{URL: url, Cluster: cluster})), sealedWith(1)))
		defer s.Close()
		defer func() { must(0, s.Bind(t.Context(), cluster)) }()
		return must(s.Cluster(t.Context()))
	}
	clusterAt(server.URL(), "lab")
	must(0, server.Execute(t.Context(), `CREATE SCHEMA margay`, `CREATE SCHEMA "Other"`,
		`CREATE ROLE guest LOGIN PASSWORD 'guest'`, `CREATE SCHEMA AUTHORIZATION guest`))
	guest := strings.Replace(server.URL(), "margay:"+server.Password, "guest:guest", 1)
	other := server.URL() + "&search_path=%22Other%22,public"
	for _, c := range []struct{ name, url, cluster, want string }{
		{"a new schema with the user's name", server.URL(), "lab", "lab"},
		{"a namesake of another user", guest, "lab", ""},
		{"another cluster", other, "other", ""},
		{"tables in the current schema", other, "other", "other"},
	} {
		if got := clusterAt(c.url, c.cluster); got != c.want {
			t.Errorf("%s: found the catalog of %q, want %q", c.name, got, c.want)
		}
	}
}

func TestOtherHistoryIsAdoptedOnlyFromWritableServerOfSameCluster(t *testing.T) {
	t.Parallel()
	ctx, server := t.Context(), postgrestest.New(t)
	s, _ := open(t, server.URL())
	must(0, s.Bind(ctx, "lab"))
	old, dump := s.Head(), must(server.Dump(ctx))
	must(s.Create(ctx, newLog("s"), "n1"))
	latest := s.Head()

	must(0, errors.Join(server.Restore(ctx, dump), server.SetReadOnly(ctx, true)))
	if err := s.Refresh(ctx); !errors.Is(err, catalog.ErrUnavailable) || s.Head() != latest {
		t.Errorf("on a read-only server: version %d, error %v", s.Head().Version, err)
	}
	must(0, server.SetReadOnly(ctx, false))
	if err := s.Refresh(ctx); err != nil || s.Head() != old {
		t.Errorf("on a writable server: version %d, error %v", s.Head().Version, err)
	}

	must(0, server.Execute(ctx, `DROP TABLE margay_head, margay_rows, margay_migrations`))
	foreign, _ := open(t, server.URL())
	must(0, foreign.Bind(ctx, "other"))
	if err := s.Refresh(ctx); !errors.Is(err, catalog.ErrForeign) || s.Head() != old {
		t.Errorf("on another cluster's database: head %v, error %v", s.Head(), err)
	}
}

func TestStandbyIsNotReadEvenIfItIsUpToDate(t *testing.T) {
	t.Parallel()
	primary := postgrestest.New(t)
	s, _ := open(t, primary.URL())
	must(0, s.Bind(t.Context(), "lab"))
	standby := postgrestest.NewStandby(t, primary)
	if _, err := Open(t.Context(), Source{URL: standby.URL()}); !errors.Is(err, errStandby) || !errors.Is(err, catalog.ErrUnavailable) {
		t.Errorf("a new instance: %v", err)
	}
	// The parameter accepts the connection, as a pooler does that later changes its server.
	db := must(Open(t.Context(), Source{URL: standby.URL() + "&target_session_attrs=standby"}))
	defer db.Close()
	if _, _, err := db.Load(t.Context(), s.Head()); !errors.Is(err, errStandby) {
		t.Errorf("an instance with the standby's head: %v", err)
	}
}
