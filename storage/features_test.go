// SPDX-License-Identifier: Apache-2.0

package storage_test

import (
	"errors"
	"strings"
	"testing"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/memfs"
)

func TestNewDiskIDSurvivesAPowerCut(t *testing.T) {
	mem := memfs.New(nil)
	d := openDir(t, mem, "/data", node("b1"))
	disk := d.Disk()
	if err := d.RenewDisk(); err != nil {
		t.Fatal(err)
	}
	mem = mem.Crash(nil)
	next := openDir(t, mem, "/data", node("b1"))
	if d.Disk() != disk || next.Disk() == disk {
		t.Errorf("disk id %s became %s in the same run and %s in the next", disk, d.Disk(), next.Disk())
	}
	closeDir(t, next)
	wantFormat(t, mem, "9")
}

func TestStoredFormatOnlyRisesAndSurvivesAPowerCut(t *testing.T) {
	// Release 0.8 wrote these fields.
	const stored = `{"format_version": 3, "node": "b1", "cluster": "CLUSTER", "disk": "00", "starts": 4, "elections": true, "transactions": true}`
	mem := memfs.New(nil)
	stamp := []byte(strings.Replace(stored, "CLUSTER", node("b1").Cluster, 1))
	if err := errors.Join(mem.MkdirAll("/data"), vfs.WriteFile(mem, "/data/identity.json", stamp)); err != nil {
		t.Fatal(err)
	}
	d := openDir(t, mem, "/data", node("b1"))
	wantFormat(t, mem, "3") // opening alone must leave the way back open
	if err := errors.Join(d.RaiseFormat(9), d.RaiseFormat(3), d.RenewDisk()); err != nil {
		t.Fatal(err)
	}
	if err := d.RaiseFormat(99); err == nil {
		t.Error("the directory recorded a version that this release would refuse")
	}
	mem = mem.Crash(nil)
	if version, err := storage.ReadFormat(mem, "/data"); version != 9 || err != nil {
		t.Errorf("ReadFormat returned %d, %v; want 9", version, err)
	}
}

func wantFormat(t *testing.T, fsys vfs.FS, version string) {
	t.Helper()
	b, err := vfs.ReadFile(fsys, "/data/identity.json", 1<<10)
	if err != nil || !strings.Contains(string(b), `"format_version": `+version+",") {
		t.Fatalf("want format version %s in %s (%v)", version, b, err)
	}
}
