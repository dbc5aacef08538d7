// SPDX-License-Identifier: Apache-2.0

package postgrestest

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"testing"
)

// Env is the environment variable that names an existing server for tests to use.
const Env = "MARGAY_TEST_POSTGRES"

// New starts a server that is removed when the test ends. If PostgreSQL is not installed, the test
// is skipped, or fails if CI is "true".
func New(t testing.TB) *Server {
	t.Helper()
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
	if err := execute(t.Context(), url, "CREATE SCHEMA "+name); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := execute(context.WithoutCancel(t.Context()), url, "DROP SCHEMA "+name+" CASCADE"); err != nil {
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
