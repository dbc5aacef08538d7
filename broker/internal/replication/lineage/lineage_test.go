// SPDX-License-Identifier: Apache-2.0

package lineage_test

import (
	"errors"
	"math/rand/v2"
	"strconv"
	"syscall"
	"testing"
	"time"

	"margay.dev/broker/internal/replication/lineage"
	"margay.dev/internal/brokerapi"
	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
)

func TestLineageFaultsDoNotCountAsAWipe(t *testing.T) {
	const file = "/data/lineage.json"
	for name, fault := range map[string]func(*faultfs.FS) error{
		"missing": func(f *faultfs.FS) error { return f.Remove(file) },
		"changed": func(f *faultfs.FS) error {
			return vfs.WriteFile(f, file, []byte(`{"since":1,"branch":"other","checksum":"00000000"}`))
		},
		"unwritable": func(f *faultfs.FS) error {
			f.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Create}, Err: vfs.ErrFull})
			return nil
		},
	} {
		disk := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
		var runs []brokerapi.Incarnation
		for i := range 4 {
			dir, err := storage.OpenDir(disk, "/data", storage.Identity{Node: "a", Cluster: "c1"})
			if err == nil && i == 2 {
				err = fault(disk)
			}
			if err != nil {
				t.Fatal(err)
			}
			run, err := lineage.NewIncarnation(dir, strconv.Itoa(i))
			if err != nil {
				t.Fatalf("%s: %v", name, err)
			}
			for _, earlier := range runs {
				if !run.Continues(earlier) {
					t.Errorf("%s: %+v does not continue %+v", name, run, earlier)
				}
			}
			runs = append(runs, run)
			disk.Clear()
			if err := dir.Close(); err != nil {
				t.Fatal(err)
			}
		}
	}
}

// If such a run were registered, a directory restored from before it could pass as its successor.
func TestRunDoesNotStartWithoutItsLineage(t *testing.T) {
	for _, op := range []faultfs.Op{faultfs.Create, faultfs.Sync, faultfs.SyncDir} {
		disk := faultfs.Wrap(memfs.New(rand.New(rand.NewPCG(1, 1))))
		dir, err := storage.OpenDir(disk, "/data", storage.Identity{Node: "a", Cluster: "c1"})
		if err != nil {
			t.Fatal(err)
		}
		disk.Add(&faultfs.Rule{Ops: []faultfs.Op{op}, Err: syscall.EIO, Max: 1})
		if run, err := lineage.NewIncarnation(dir, "1"); !errors.Is(err, syscall.EIO) {
			t.Errorf("after a failed %s: got %+v, %v", op, run, err)
		}
		if err := dir.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// start begins a run of broker "a" on fs.
func start(t *testing.T, fs vfs.FS, random string) (*lineage.Witness, brokerapi.Incarnation) {
	t.Helper()
	dir, err := storage.OpenDir(fs, "/data", storage.Identity{Node: "a", Cluster: "c1"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dir.Close() })
	run, err := lineage.NewIncarnation(dir, random)
	if err != nil {
		t.Fatal(err)
	}
	return lineage.OpenWitness(dir, run), run
}

func TestPeerTellsARollbackFromARestart(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	disk := memfs.New(random)
	peer, _ := start(t, memfs.New(random), "peer")
	w, first := start(t, disk, "first")
	w.Save(1, time.Time{})
	snapshot := disk.Crash(random)
	w.Save(2, time.Time{})
	w.Save(2, time.Time{}) // an idle broker keeps its count
	peer.SawPing("a", first, w.Count())

	_, restarted := start(t, disk.Crash(random), "restarted")
	if peer.Missed("a", first) != 0 || peer.Missed("a", restarted) != 0 {
		t.Error("a reconnection or a restart counts as a rollback")
	}
	w, restored := start(t, snapshot, "restored")
	missed := peer.Missed("a", restored)
	if missed != 2 || w.Accuse("b", 1) || w.Disown() != nil {
		t.Fatalf("missed count %d, proof %v", missed, w.Proof())
	}
	if !w.Accuse("b", missed) || !errors.Is(w.Disown(), lineage.ErrRolledBack) {
		t.Error("the proof is ignored")
	}
}

func TestCountIsNotSentBeforeItIsDurable(t *testing.T) {
	disk := faultfs.Wrap(memfs.New(nil))
	w, _ := start(t, disk, "1")
	disk.Add(&faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Err: syscall.EIO, Max: 1})
	for want := range uint64(2) {
		w.Save(1, time.Time{})
		if w.Count() != want {
			t.Fatalf("the count is %d, want %d", w.Count(), want)
		}
	}
}
