// SPDX-License-Identifier: Apache-2.0

package controlplane

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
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
		return leadStream(t, s, "s")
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
	if first != 1 || highest != 10_001 {
		t.Errorf("generations %d and %d across a restart of 10 s, want 1 and 10001", first, highest)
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
	above("untouched original, as after a snapshot rollback", dir)
}

// A snapshot of a file system keeps the mark valid.
func TestGenerationsRiseAcrossSnapshots(t *testing.T) {
	for seed := range uint64(3) {
		random, dir, now := rand.New(rand.NewPCG(seed, 0)), t.TempDir(), time.Now()
		catalogFile := filepath.Join(dir, CatalogName)
		var snapshots [][]byte
		var highest uint64
		for round := range 12 {
			now = now.Add(10 * time.Millisecond << random.IntN(18))
			if round > 0 && random.IntN(2) == 0 {
				returnToSnapshot(t, dir, snapshots[random.IntN(len(snapshots))])
			}
			s, err := New(t.Context(), Config{Dir: dir, Node: "n1", Wall: func() time.Time { return now }})
			if err != nil {
				t.Fatal(err)
			}
			generation := leadStream(t, s, "s")
			if generation <= highest {
				t.Errorf("seed %d, round %d: generation %d after %d", seed, round, generation, highest)
			}
			highest = generation
			now = now.Add(time.Millisecond << random.IntN(18))
			leadStream(t, s, fmt.Sprint("later", round)) // must not shorten the next skip
			s.Close()
			snapshot, err := os.ReadFile(catalogFile)
			if err != nil {
				t.Fatal(err)
			}
			snapshots = append(snapshots, snapshot)
		}
	}
}

// returnToSnapshot replaces the catalog, and makes its mark match as in a snapshot of the whole file system.
func returnToSnapshot(t *testing.T, dir string, catalog []byte) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(dir, CatalogName), catalog, 0o600); err != nil {
		t.Fatal(err)
	}
	s, err := (&instance{cfg: InstanceConfig{Dir: dir}}).openStore(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	err = s.Transact(t.Context(), func(tx *store.Tx) error {
		meta := tx.Meta
		meta.Mark = fileMark(filepath.Join(dir, markName))
		tx.PutMeta(meta)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// leadStream creates a stream unless it exists, and returns the generation that its first shard is granted.
func leadStream(t *testing.T, s *Server, name string) uint64 {
	t.Helper()
	l, _, err := s.EnsureStream(t.Context(), "default", "default", control.StreamSpec{Name: name})
	if err != nil {
		t.Fatal(err)
	}
	granted, err := s.Lead(t.Context(), "n1", []control.ShardRef{{Log: l.ID}})
	if err != nil {
		t.Fatal(err)
	}
	return granted[0].Generation
}

// The broker has read the logs by the time of its first request, so a grant would open them without their skips.
func TestGrantIsRefusedIfTheLogsMustSkipFirst(t *testing.T) {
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
	if snap, err := s.store.Snapshot(ctx); err != nil || snap.Logs[0].SkipTo == 0 {
		t.Errorf("the log does not skip: %+v, %v", snap, err)
	}
	if granted, err := s.Lead(ctx, "n1", refs); len(granted) != 1 {
		t.Errorf("the second request was granted %v: %v", granted, err)
	}
	if l, _, err := s.EnsureStream(ctx, "default", "default", control.StreamSpec{Name: "lost"}); err != nil || l.SkipTo == 0 {
		t.Errorf("a new log does not skip: %+v, %v", l, err)
	}
}

// The fences of a cache begin with its generation, and its Kafka epoch is that time in half seconds.
func TestGenerationsOfACacheFollowTheClock(t *testing.T) {
	dir, ctx, now := t.TempDir(), t.Context(), time.Now()
	l := control.Log{ID: batch.NewLogID(), Name: "c", Preset: control.PresetCache, Partitioner: control.PartitionerMurmur2, CreatedAt: now}
	l.SetDefaults()
	for start := range 3 {
		s, err := New(ctx, Config{Dir: dir, Node: "n1", Wall: func() time.Time { return now }})
		if err != nil {
			t.Fatal(err)
		}
		if start == 0 {
			if _, err := s.store.Create(ctx, l, "n1"); err != nil {
				t.Fatal(err)
			}
		}
		granted, err := s.Lead(ctx, "n1", []control.ShardRef{{Log: l.ID}})
		if want := uint64(now.UnixMicro()) + 1; err != nil || granted[0].Generation != want {
			t.Errorf("start %d was granted %+v, %v; want generation %d", start, granted, err, want)
		}
		s.Close()
		now = now.Add(time.Second)
	}
}
