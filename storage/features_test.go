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

func TestElectionsAndANewDiskIDSurviveAPowerCut(t *testing.T) {
	mem := memfs.New(nil)
	d := openDir(t, mem, "/data", node("b1"))
	disk := d.Disk()
	wantFormat(t, mem, "1")
	if err := d.RenewDisk(); err != nil {
		t.Fatal(err)
	}
	wantFormat(t, mem, "1")
	if err := d.RequireElections(); err != nil {
		t.Fatal(err)
	}
	mem = mem.Crash(nil)
	next := openDir(t, mem, "/data", node("b1"))
	if d.Disk() != disk || next.Disk() == disk {
		t.Errorf("disk id %s became %s in the same run and %s in the next", disk, d.Disk(), next.Disk())
	}
	closeDir(t, next)
	wantFormat(t, mem, "2")
}

func TestFormatOnlyRisesAndSurvivesAPowerCut(t *testing.T) {
	mem := memfs.New(nil)
	d := openDir(t, mem, "/data", node("b1"))
	if err := errors.Join(d.RaiseFormat(4), d.RaiseFormat(3), d.RenewDisk()); err != nil {
		t.Fatal(err)
	}
	if err := d.RaiseFormat(99); err == nil {
		t.Error("the directory recorded a version that this release would refuse")
	}
	mem = mem.Crash(nil)
	if version, err := storage.ReadFormat(mem, "/data"); version != 4 || err != nil {
		t.Errorf("ReadFormat returned %d, %v; want 4", version, err)
	}
	closeDir(t, openDir(t, mem, "/data", node("b1")))
	wantFormat(t, mem, "4")
}

func wantFormat(t *testing.T, fsys vfs.FS, version string) {
	t.Helper()
	b, err := vfs.ReadFile(fsys, "/data/identity.json", 1<<10)
	if err != nil || !strings.Contains(string(b), `"format_version": `+version+",") {
		t.Fatalf("want format version %s in %s (%v)", version, b, err)
	}
}
