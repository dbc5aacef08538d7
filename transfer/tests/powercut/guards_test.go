// SPDX-License-Identifier: Apache-2.0

package powercut

import (
	"context"
	"errors"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"margay.dev/storage"
	"margay.dev/storage/vfs"
	"margay.dev/storage/vfs/faultfs"
	"margay.dev/storage/vfs/memfs"
	"margay.dev/transfer/backup"
	"margay.dev/transfer/disk"
	"margay.dev/transfer/promote"
	"margay.dev/transfer/standby"
	"margay.dev/wire/await"
)

// This file has the rules for deleting that need another fault than a power cut.

func put(t *testing.T, fsys vfs.FS, name, text string) {
	t.Helper()
	must(t, vfs.MakeDir(fsys, "/", path.Dir(name)))
	must(t, vfs.WriteFile(fsys, name, []byte(text)))
}

func TestFilesOfOthersStay(t *testing.T) { inVirtualTime(t, testFilesOfOthersStay) }

func testFilesOfOthersStay(t *testing.T) {
	p := startPrimary(t)
	p.write(1, stream)
	copied := p.copyOnce()
	state, err := standby.Read(copied, standbyDir)
	must(t, err)
	// Each command fails as it writes, if it gets that far, and then removes what it takes for its own.
	failing := func(d *memfs.FS) vfs.FS {
		return importer{faultfs.Wrap(d, &faultfs.Rule{Ops: []faultfs.Op{faultfs.WriteAt}, Err: syscall.EIO}), t}
	}
	for _, c := range []struct {
		what, file string
		run        func(vfs.FS) error
		want       error
	}{
		{"a backup", "/to/MANIFEST", func(fsys vfs.FS) error {
			_, err := backup.Take(t.Context(), p.source, fsys, "/to", backup.Options{}, new(backup.Progress))
			return err
		}, storage.ErrExist},
		{"a drill", "/to/standby/ledger", func(fsys vfs.FS) error { return standby.Clone(t.Context(), fsys, standbyDir, "/to") }, storage.ErrExist},
		{"a new standby", "/to/shards/log/0/segment", func(fsys vfs.FS) error {
			return standby.Run(await.Within(t), fsys, "/to", standby.Options{Source: p.source})
		}, standby.ErrNotStandby},
		{"a promoted standby", standbyDir + "/" + promote.ReportName, p.startAndStop, standby.ErrNotStandby},
	} {
		d := copied.Clone()
		put(t, d, c.file, "not yours")
		if err := c.run(failing(d)); !errors.Is(err, c.want) || !disk.Exists(d, c.file) {
			t.Errorf("%s: got %v, want %v and no change to %s", c.what, err, c.want, c.file)
		}
	}

	// The batches beyond the ledger are a promotion's own, once it has written its report.
	begun := copied.Clone()
	put(t, begun, path.Join(standbyDir, promote.ReportName), "{}")
	for _, name := range newestSegments(begun, standbyDir) {
		must(t, disk.Append(begun, path.Join(standbyDir, name), []byte("a correction")))
	}
	before := fingerprint(begun, standbyDir)
	d, err := standby.Open(begun, standbyDir)
	must(t, err)
	must(t, errors.Join(d.Settle(), d.Close()))
	if fingerprint(begun, standbyDir) != before {
		t.Error("a repeated promotion has cut the files back again")
	}

	promoteOnce(t, copied)
	before = fingerprint(copied, standbyDir)
	err = backup.RestoreInPlace(t.Context(), failing(copied), standbyDir, &state.Catalog, state.Logs, nil, false)
	if !errors.Is(err, storage.ErrExist) || fingerprint(copied, standbyDir) != before {
		t.Errorf("a restore around a node's files: got %v, want a refusal and no change", err)
	}
}

func TestBackupYieldsToAConcurrentOne(t *testing.T) {
	inVirtualTime(t, testBackupYieldsToAConcurrentOne)
}

func testBackupYieldsToAConcurrentOne(t *testing.T) {
	const theirs = fullDir + "/shards/theirs"
	p, d := startPrimary(t), memfs.New(nil)
	racing := faultfs.Wrap(d, &faultfs.Rule{Ops: []faultfs.Op{faultfs.MkdirAll}, Max: 1, Hook: func(faultfs.Call) { put(t, d, theirs, "") }})
	_, err := backup.Take(t.Context(), p.source, racing, fullDir, backup.Options{}, new(backup.Progress))
	if !errors.Is(err, vfs.ErrExist) || !disk.Exists(d, theirs) {
		t.Errorf("got %v, want a refusal that leaves the other backup's files", err)
	}
}

func TestDamagedCopyIsNotCutBack(t *testing.T) { inVirtualTime(t, testDamagedCopyIsNotCutBack) }

func testDamagedCopyIsNotCutBack(t *testing.T) {
	p := startPrimary(t)
	p.write(12, stream)
	copied := p.copyOnce()
	segments := slices.Sorted(maps.Keys(dataOf(copied, standbyDir)))
	segments = slices.DeleteFunc(segments, func(name string) bool {
		return !disk.Exists(copied, path.Join(standbyDir, strings.TrimSuffix(name, "seg")+"idx"))
	})
	lose := func(name string) func(*memfs.FS) {
		return func(d *memfs.FS) { must(t, d.Remove(path.Join(standbyDir, name))) }
	}
	for what, damage := range map[string]func(*memfs.FS){
		"a bad ledger":       func(d *memfs.FS) { put(t, d, ledgerFile, "damaged\n") },
		"no ledger":          lose("standby/ledger"),
		"no oldest segment":  lose(segments[0]),
		"no segment between": lose(segments[1]),
	} {
		d := copied.Clone()
		damage(d)
		want := piecesOf(d, standbyDir)
		started, promoted := d.Clone(), importer{faultfs.Wrap(d), t}
		_ = p.startAndStop(started) // both may refuse
		_, _ = promote.Run(t.Context(), promoted, standbyDir, promote.Options{Force: true})
		if err := errors.Join(checkKept(started, standbyDir, want), checkKept(promoted, standbyDir, want)); err != nil {
			t.Errorf("with %s: %v", what, err)
		}
	}

	// Only the first run looks for damage, so it must record what it finds.
	lose(segments[1])(copied)
	forced := promote.Options{Force: true}
	m := newMachine(t, copied, nil)
	first, err := promote.Run(t.Context(), m, standbyDir, forced)
	must(t, err)
	begun := slices.IndexFunc(m.cuts, func(c cut) bool { return disk.Exists(c.disk.Crash(nil), path.Join(standbyDir, promote.ReportName)) })
	second, err := promote.Run(t.Context(), importer{faultfs.Wrap(m.cuts[begun].disk.Crash(nil)), t}, standbyDir, forced)
	must(t, err)
	if !first.Shards[0].Damaged || !reflect.DeepEqual(first.Shards, second.Shards) {
		t.Errorf("the reports have %+v and then %+v, want the damage in both", first.Shards, second.Shards)
	}
}

// A flush that has failed may succeed when it is repeated, although the kernel has dropped the bytes.
func TestStandbyClaimsNothingAfterAFailedFlush(t *testing.T) {
	inVirtualTime(t, testStandbyClaimsNothingAfterAFailedFlush)
}

func testStandbyClaimsNothingAfterAFailedFlush(t *testing.T) {
	p := startPrimary(t)
	p.write(7, stream)
	d := p.copyOnce()
	shown, err := standby.Read(d, standbyDir)
	must(t, err)
	// The failure takes a while, so that more batches arrive, and the standby has more to commit.
	slow := func(faultfs.Call) { time.Sleep(time.Second) }
	failure := &faultfs.Rule{Ops: []faultfs.Op{faultfs.Sync}, Path: holdsData, Max: 1, Hook: slow, Err: syscall.EIO}
	stop := p.follow(faultfs.Wrap(d, failure), time.Hour)
	awaitState(t, d, "the standby", current())
	p.write(1, stream)
	p.trim(stream, 2)
	await.True(t, "the flush", func() bool { return failure.Seen() > 0 })
	p.write(1, stream)
	time.Sleep(2 * time.Second)
	if err := stop(); !errors.Is(err, syscall.EIO) {
		t.Fatalf("got %v, want the failure of the flush", err)
	}
	m := newMachine(t, d, nil)
	m.promise(p.keeps(&shown))
	checkCuts(t, "a failed flush", m.cuts)
}

func TestNewStandbyKeepsItsDirectoryAndItsCAs(t *testing.T) {
	inVirtualTime(t, testNewStandbyKeepsItsDirectoryAndItsCAs)
}

func testNewStandbyKeepsItsDirectoryAndItsCAs(t *testing.T) {
	p, d := startPrimary(t), memfs.New(nil)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var left *memfs.FS
	o := standby.Options{Source: p.source, Trust: &standby.Trust{Given: "old"}, Started: func() error {
		left = d.Crash(nil)
		cancel()
		return nil
	}}
	o.Trust.Learn([]byte("new"))
	must(t, standby.Run(ctx, d, standbyDir, o))
	if _, err := standby.Read(left, standbyDir); err != nil || standby.LearnedCA(left, standbyDir, "old") != "new" {
		t.Errorf("a standby that has started has lost its directory or its CAs: %v", err)
	}
}
