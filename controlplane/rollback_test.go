// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/wire/control"
)

func TestRestoreNeverReusesGeneration(t *testing.T) {
	now := time.Now()
	// run starts a server, takes one generation and stops.
	run := func(dir string) uint64 {
		t.Helper()
		now = now.Add(10 * time.Second)
		s, err := New(t.Context(), Config{Dir: dir, Node: "n1", Wall: func() time.Time { return now }})
		if err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		l, _, err := s.EnsureStream(t.Context(), "default", "default", control.StreamSpec{Name: "s"})
		if err != nil {
			t.Fatal(err)
		}
		granted, err := s.Lead(t.Context(), "n1", []control.ShardRef{{Log: l.ID}})
		if err != nil {
			t.Fatal(err)
		}
		return granted[0].Generation
	}
	clone := func(from string) string {
		to := t.TempDir()
		if err := os.CopyFS(to, os.DirFS(from)); err != nil {
			t.Fatal(err)
		}
		return to
	}
	dir := t.TempDir()
	first := run(dir)
	backup := clone(dir)
	highest := run(dir)
	if first != 1 || highest != 2 && fileMark(dir) != "" {
		t.Errorf("generations %d and %d across a plain restart, want 1 and 2", first, highest)
	}
	above := func(what, dir string) {
		t.Helper()
		g := run(dir)
		if g <= highest {
			t.Errorf("%s: generation %d after %d", what, g, highest)
		}
		highest = g
	}
	above("whole directory restored", clone(backup))
	above("same backup restored again", clone(backup))
	if err := os.Rename(filepath.Join(backup, CatalogName), filepath.Join(dir, CatalogName)); err != nil {
		t.Fatal(err)
	}
	above("only the catalog restored", dir)
	above("a copy runs for a while", clone(dir))
	now = now.Add(time.Hour)
	above("untouched original, as after a snapshot rollback", dir)
}
