// SPDX-License-Identifier: Apache-2.0

package boltdb

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"margay.dev/controlplane/catalog"
	"margay.dev/controlplane/internal/store"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// Damage is either reported or in unused space: it never changes the catalog or crashes the process.
func TestDamageIsReported(t *testing.T) {
	path := filepath.Join(t.TempDir(), "catalog.db")
	s := must(Open(path, 0, store.Options{}))
	for i := range 20 {
		must(s.Create(t.Context(), control.Log{ID: batch.NewLogID(), Name: fmt.Sprint("s", i), Shards: 2, MaxAge: time.Hour}, "n1"))
	}
	want := must(s.Snapshot(t.Context()))
	s.Close()
	intact, page := must(os.ReadFile(path)), os.Getpagesize()
	refused := func(what string, file []byte) bool {
		t.Helper()
		must(0, os.Remove(path))
		must(0, os.WriteFile(path, file, 0o600))
		s, err := Open(path, 0, store.Options{})
		if err == nil {
			defer s.Close()
			if !reflect.DeepEqual(must(s.Snapshot(t.Context())), want) {
				t.Fatalf("%s changed the catalog silently", what)
			}
			return false
		}
		if !errors.Is(err, catalog.ErrDamaged) || !strings.Contains(err.Error(), path) || !errors.Is(Check(path, ""), catalog.ErrDamaged) {
			t.Fatalf("%s: %v", what, err)
		}
		if !bytes.Equal(must(os.ReadFile(path)), file) {
			t.Fatalf("%s: the file was modified", what)
		}
		return true
	}
	if !refused("a flipped bit in max_age", bytes.ReplaceAll(intact, []byte(":3600"), []byte(":2600"))) {
		t.Error("the test did not find max_age")
	}
	for _, size := range []int{0, 100, page, 2 * page, 3*page + 1} {
		if !refused("truncation", intact[:size]) {
			t.Errorf("accepted a file of %d bytes", size)
		}
	}
	for at := 2 * page; at < len(intact); at += page {
		file := bytes.Clone(intact)
		if clear(file[at : at+page]); bytes.Equal(file, intact) || !refused("a zeroed page", file) {
			continue
		}
		for i := at + 8; i < at+pageHeader+elementSize; i++ {
			copy(file, intact)
			file[i] ^= 1 << ((i + at/page) % 8)
			refused(fmt.Sprint("a flipped bit in byte ", i), file)
		}
	}
}

func TestChangesAreIncremental(t *testing.T) {
	ctx := t.Context()
	s := must(Open(filepath.Join(t.TempDir(), "catalog.db"), 0, store.Options{}))
	defer s.Close()
	var l control.Log
	for i := range 300 {
		l = must(s.Create(ctx, control.Log{ID: batch.NewLogID(), Name: fmt.Sprint("s", i), Shards: 2}, "n1"))
	}
	if c := must(s.Changes(ctx, l.Version-1)); c.Full || len(c.Logs) != 1 || len(c.Assignments) != 2 {
		t.Errorf("one create: full %v, %d logs", c.Full, len(c.Logs))
	}
	for _, after := range []uint64{0, 1, l.Version + 1} {
		if c := must(s.Changes(ctx, after)); !c.Full || len(c.Logs) != 300 {
			t.Errorf("after %d: full %v, %d logs", after, c.Full, len(c.Logs))
		}
	}
	must(0, errors.Join(s.Delete(ctx, catalog.NameOf(&l), 0, nil), s.Forget(ctx, l.ID)))
	if c := must(s.Changes(ctx, l.Version-1)); len(c.Logs)+len(c.Assignments) != 0 || len(c.Forgotten) != 1 {
		t.Errorf("created, deleted and forgotten: %+v", c)
	}
}
