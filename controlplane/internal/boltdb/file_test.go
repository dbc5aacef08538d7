// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	bolt "go.etcd.io/bbolt"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/catalogtest"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func openFile(t testing.TB, path string) *store.Store {
	t.Helper()
	s, err := Open(path, 100*time.Millisecond, store.Options{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close() })
	return s
}

func TestConformance(t *testing.T) {
	catalogtest.Run(t, func(t *testing.T) catalogtest.Opened {
		dir := t.TempDir()
		path := filepath.Join(dir, "catalog.db")
		return catalogtest.Opened{Store: openFile(t, path), Reopen: func(t *testing.T) catalog.Store {
			// Copy the file, as a kill would leave it. The open store keeps its lock.
			return openFile(t, copyFile(t, path, filepath.Join(dir, "left.db")))
		}}
	})
}

func copyFile(t *testing.T, from, to string) string {
	t.Helper()
	b, err := os.ReadFile(from)
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(to, b, 0o600); err != nil {
		t.Fatal(err)
	}
	return to
}

func newLog(name string) control.Log {
	l := control.Log{ID: batch.NewLogID(), Name: name}
	l.SetDefaults()
	return l
}

func TestSecondProcessIsRefusedInBoundedTime(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	openFile(t, path)
	start := time.Now()
	_, err := Open(path, 100*time.Millisecond, store.Options{})
	if !errors.Is(err, catalog.ErrLocked) || !strings.Contains(err.Error(), "stop that process") {
		t.Fatal(err)
	}
	if d := time.Since(start); d > 30*time.Second {
		t.Fatalf("took %v", d)
	}
}

func TestFileIsReadableOnlyByItsOwner(t *testing.T) {
	dir := t.TempDir()
	openFile(t, filepath.Join(dir, "catalog.db"))
	entries, err := os.ReadDir(dir)
	if err != nil || len(entries) != 1 {
		t.Fatalf("ReadDir = %v, %v; want only the catalog file", entries, err)
	}
	info, err := entries[0].Info()
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("%v, %v", info.Mode(), err)
	}
}

// A newer file is refused with both schema versions, and is not modified.
func TestNewerSchemaIsRefusedUntouched(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	s := openFile(t, path)
	if _, err := s.Create(t.Context(), newLog("a"), "n1"); err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	db, err := bolt.Open(path, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(db.Update(func(tx *bolt.Tx) error {
		return tx.Bucket([]byte("meta")).Put([]byte("schema"), []byte{7: Schema + 5})
	}), db.Close()); err != nil {
		t.Fatal(err)
	}
	before := digest(t, path)
	_, err = Open(path, 0, store.Options{})
	if !errors.Is(err, catalog.ErrNewer) || !strings.Contains(err.Error(), fmt.Sprintf("schema is %d", Schema+5)) ||
		!strings.Contains(err.Error(), fmt.Sprintf("up to %d", Schema)) {
		t.Fatal(err)
	}
	if digest(t, path) != before {
		t.Fatal("the refused file was changed")
	}
}

func TestForeignFileIsRefusedUntouched(t *testing.T) {
	dir := t.TempDir()
	other := filepath.Join(dir, "other.db")
	db, err := bolt.Open(other, 0o600, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := db.Close(); err != nil {
		t.Fatal(err)
	}
	garbage := filepath.Join(dir, "garbage.db")
	if err := os.WriteFile(garbage, []byte(strings.Repeat("not a catalog ", 1000)), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{other, garbage} {
		before := digest(t, path)
		if _, err := Open(path, 0, store.Options{}); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%s: %v", path, err)
		}
		if digest(t, path) != before {
			t.Errorf("%s was changed", path)
		}
	}
}

func digest(t *testing.T, path string) [sha256.Size]byte {
	t.Helper()
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return sha256.Sum256(b)
}

// The version continues after reopening, so an ETag never identifies two states.
func TestVersionContinuesAfterReopening(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	s := openFile(t, path)
	a, err := s.Create(t.Context(), newLog("a"), "n1")
	if err != nil {
		t.Fatal(err)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	b, err := openFile(t, path).Create(t.Context(), newLog("b"), "n1")
	if err != nil || b.Version <= a.Version {
		t.Fatalf("%d after %d: %v", b.Version, a.Version, err)
	}
}

func BenchmarkCreate(b *testing.B) {
	s := openFile(b, filepath.Join(b.TempDir(), "catalog.db"))
	for i := 0; b.Loop(); i++ {
		if _, err := s.Create(b.Context(), newLog(fmt.Sprint("s", i)), "n1"); err != nil {
			b.Fatal(err)
		}
	}
}

// BenchmarkSnapshot measures a snapshot of 2,000 logs of 4 shards after a change to one.
func BenchmarkSnapshot(b *testing.B) {
	s := openFile(b, filepath.Join(b.TempDir(), "catalog.db"))
	for i := range 2000 {
		l := newLog(fmt.Sprint("s", i))
		l.Shards = 4
		if _, err := s.Create(b.Context(), l, "n1"); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	for b.Loop() {
		if _, err := s.Snapshot(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}
