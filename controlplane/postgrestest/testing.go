// SPDX-License-Identifier: Apache-2.0

// Package postgrestest gives tests a throwaway PostgreSQL server or schema.
//
// This package is not an API: it changes freely between releases.
package postgrestest

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"testing"

	"margay.dev/controlplane/pgserver"
)

// Env is the environment variable that names an existing server for tests to use.
const Env = "MARGAY_TEST_POSTGRES"

// Server is [pgserver.Server].
type Server = pgserver.Server

// ErrNotInstalled is [pgserver.ErrNotInstalled].
var ErrNotInstalled = pgserver.ErrNotInstalled

// BinDir calls [pgserver.BinDir].
func BinDir() (string, error) { return pgserver.BinDir() }

// Create calls [pgserver.Create].
func Create(ctx context.Context) (*Server, error) { return pgserver.Create(ctx) }

// New starts a server that is removed when the test ends. If PostgreSQL is not installed, the test
// is skipped, or fails if CI is "true".
func New(t testing.TB) *Server {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the server
	s, err := Create(t.Context())
	if errors.Is(err, ErrNotInstalled) && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	removeLater(t, s)
	if err := s.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return s
}

// NewStandby starts a synchronous standby of primary that is removed when the test ends.
func NewStandby(t testing.TB, primary *Server) *Server {
	t.Helper()
	s, err := primary.CreateStandby(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	removeLater(t, s)
	return s
}

// PgBouncer starts a PgBouncer in front of s until the test ends; see [pgserver.Server.StartPgBouncer].
// If PgBouncer is not installed, the test is skipped, or fails if CI is "true".
func PgBouncer(t testing.TB, s *Server, mode string) string {
	t.Helper()
	url, stop, err := s.StartPgBouncer(t.Context(), mode)
	if errors.Is(err, pgserver.ErrNoPgBouncer) && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return url
}

func removeLater(t testing.TB, s *Server) {
	t.Helper()
	t.Cleanup(func() {
		if err := s.Remove(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
}

// URL returns the connection string of an empty schema. It uses the server in [Env] if that is set,
// and [New] otherwise.
func URL(t testing.TB) string {
	t.Helper()
	_ = os.Getenv("MARGAY_TEST_RUN") // prevents caching: Go does not see the server
	if url := os.Getenv(Env); url != "" {
		return Schema(t, url)
	}
	return New(t).URL()
}

// Schema creates an empty schema in the database at url and returns a connection string that
// selects it. The schema is dropped when the test ends.
func Schema(t testing.TB, url string) string {
	t.Helper()
	name := "margay_test_" + strings.ToLower(rand.Text())
	if err := pgserver.Exec(t.Context(), url, "CREATE SCHEMA "+name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := pgserver.Exec(context.WithoutCancel(t.Context()), url, "DROP SCHEMA "+name+" CASCADE"); err != nil {
			t.Error(err)
		}
	})
	if !strings.Contains(url, "://") {
		return url + " search_path=" + name
	}
	base, query, _ := strings.Cut(url, "?")
	params := []string{"search_path=" + name}
	for p := range strings.SplitSeq(query, "&") {
		if p != "" && !strings.HasPrefix(p, "search_path=") {
			params = append(params, p)
		}
	}
	return base + "?" + strings.Join(params, "&")
}
