// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"errors"
	"testing"
	"time"

	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/backup"
)

// Their parents do not exist at first.
const (
	fullDir        = "/backups/sunday"
	incrementalDir = "/incremental/monday"
	restoredDir    = "/var/margay"
)

func (p *primary) backUp(fsys vfs.FS, dir string, base *backup.Backup) *backup.Backup {
	p.t.Helper()
	b, err := backup.Take(p.t.Context(), p.source, fsys, dir, backup.Options{Base: base}, new(backup.Progress))
	must(p.t, err)
	return b
}

func restore(t *testing.T, fsys vfs.FS, dir string) {
	t.Helper()
	b, err := backup.Open(fsys, dir)
	must(t, err)
	must(t, b.Restore(t.Context(), backup.Target{Dir: restoredDir}, new(backup.Progress), new(backup.Progress)))
}

// whole is the promise of a backup that has succeeded.
func whole(t *testing.T, dir string) promise {
	return func(left *memfs.FS) error {
		b, err := backup.Open(left, dir)
		if err != nil {
			return err
		}
		return b.Check(t.Context(), new(backup.Progress))
	}
}

// wholeOrRefused is the promise of a backup that has begun. The manifest alone must show that it is
// unfinished, because a later backup takes it as its base without a check.
func wholeOrRefused(t *testing.T, dir string) promise {
	return func(left *memfs.FS) error {
		if _, err := backup.Open(left, dir); errors.Is(err, backup.ErrDamaged) || errors.Is(err, vfs.ErrNotExist) {
			return nil
		}
		return whole(t, dir)(left)
	}
}

func TestBackupIsWholeOrRefused(t *testing.T) { inVirtualTime(t, testBackupIsWholeOrRefused) }

func testBackupIsWholeOrRefused(t *testing.T) {
	p := startPrimary(t)
	p.fill()
	m := newMachine(t, memfs.New(nil), wholeOrRefused(t, fullDir))
	p.backUp(m, fullDir, nil)
	m.promise(whole(t, fullDir))
	checkCuts(t, "a backup", m.cuts)
}

func TestIncrementalBackupLeavesItsBaseAlone(t *testing.T) {
	inVirtualTime(t, testIncrementalBackupLeavesItsBaseAlone)
}

func testIncrementalBackupLeavesItsBaseAlone(t *testing.T) {
	p := startPrimary(t)
	p.fill()
	d := memfs.New(nil)
	base := p.backUp(d, fullDir, nil)
	flushAll(t, d)
	p.trim(stream, 6)
	p.write(5, stream, cache, tiered)
	p.delete(doomed)
	time.Sleep(upkeepTime)
	before := fingerprint(d, fullDir)
	withBase := func(keeps promise) promise {
		return func(left *memfs.FS) error {
			if fingerprint(left, fullDir) != before {
				return errors.New("the base has changed")
			}
			return keeps(left)
		}
	}
	m := newMachine(t, d, withBase(wholeOrRefused(t, incrementalDir)))
	p.backUp(m, incrementalDir, base)
	m.promise(withBase(whole(t, incrementalDir)))

	wantLinks(t, m)
	checkCuts(t, "an incremental backup", m.cuts)
	left := importer{faultfs.Wrap(d.Crash(nil)), t}
	restore(t, left, incrementalDir)
	wantServed(t, left, restoredDir, served(t, p.client))
}

func TestUnfinishedRestoreIsNoNode(t *testing.T) { inVirtualTime(t, testUnfinishedRestoreIsNoNode) }

func testUnfinishedRestoreIsNoNode(t *testing.T) {
	p := startPrimary(t)
	p.fill()
	d := memfs.New(nil)
	p.backUp(d, fullDir, nil)
	flushAll(t, d)
	undisturbed := d.Clone()
	restore(t, importer{faultfs.Wrap(undisturbed), t}, fullDir)
	want, err := describeNode(undisturbed, restoredDir)
	must(t, err)
	m := newMachine(t, d, func(left *memfs.FS) error {
		if err := checkNode(left, restoredDir, want); !errors.Is(err, errNoNode) {
			return err
		}
		return nil
	})
	restore(t, m, fullDir)
	m.promise(func(left *memfs.FS) error { return checkNode(left, restoredDir, want) })

	checkCuts(t, "a restore", m.cuts)
	wantServed(t, d.Crash(nil), restoredDir, served(t, p.client))
}
