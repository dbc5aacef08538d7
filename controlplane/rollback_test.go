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

// The broker has read the logs by the time of its first request, so a grant would open them without their forks.
func TestGrantIsRefusedIfItHasToRecordForks(t *testing.T) {
	dir, ctx := t.TempDir(), t.Context()
	if fileMark(dir) == "" {
		t.Skip("this system has no marks")
	}
	s, err := New(ctx, Config{Dir: dir, Node: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	l, _, err := s.EnsureStream(ctx, "default", "default", control.StreamSpec{Name: "s"})
	if err != nil {
		t.Fatal(err)
	}
	refs := []control.ShardRef{{Log: l.ID}}
	if _, err := s.Lead(ctx, "n1", refs); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(filepath.Join(dir, markName)); err != nil {
		t.Fatal(err)
	}
	s.grantor = newGrantor(s.store, dir) // as after a start whose write has failed

	if granted, err := s.Lead(ctx, "n1", refs); err == nil {
		t.Errorf("the first request was granted %v", granted)
	}
	if snap, err := s.store.Snapshot(ctx); err != nil || !snap.Logs[0].Forked {
		t.Errorf("the log is not forked: %+v, %v", snap, err)
	}
	if granted, err := s.Lead(ctx, "n1", refs); len(granted) != 1 {
		t.Errorf("the second request was granted %v: %v", granted, err)
	}
}
