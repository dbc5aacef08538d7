// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"margay.dev/client"
	secondsite "margay.dev/cluster/internal/site"
	"margay.dev/cluster/process"
	"margay.dev/internal/child"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
	"margay.dev/wire/token"
)

// This file covers the copies that releases from 0.10.0 make of a single node: a standby's directory and an
// incremental backup.

const standbyName = "site-b"

// follow runs a standby while during runs, and stops it once it has all of the primary's writes.
func follow(t *testing.T, binary, dir string, primary control.Context, during func()) {
	t.Helper()
	contextFile := filepath.Join(t.TempDir(), "primary.yaml")
	must(t, control.SaveContext(contextFile, &primary))
	var log bytes.Buffer
	cmd := exec.Command(binary, "standby", "--context", contextFile, "--data", dir, "--name", standbyName, "-o", "json")
	cmd.Env, cmd.Stderr = child.Environ("XDG_CONFIG_HOME="+t.TempDir()), &log
	standby, err := child.Start(cmd)
	must(t, err)
	t.Cleanup(func() {
		standby.Kill()
		if <-standby.Exited(); t.Failed() {
			t.Logf("log of the standby:\n%s", &log)
		}
	})
	must(t, standby.WaitReady(within(t), new(any)))
	during()
	must(t, (&secondsite.Standby{Binary: binary, Dir: dir}).CatchUp(within(t)))
	must(t, standby.Signal(syscall.SIGTERM))
	if state := standby.Wait(); !state.Success() {
		t.Fatalf("the standby ended with %v", state)
	}
}

// hasReported reports whether the primary's catalog has the report of the standby.
func hasReported(t *testing.T, s site) bool {
	t.Helper()
	standbys, err := s.control(t).Standbys(within(t))
	must(t, err)
	return len(standbys) == 1 && standbys[0].Name == standbyName && standbys[0].Shards > 0
}

// writeCopies writes the fixtures "standby" and "incremental" of a filled node. Both copies begin before the
// last writes, which it adds to h.
func writeCopies(t *testing.T, p *process.Process, s site, h *held) {
	t.Helper()
	dir := t.TempDir() // one file system, so that the backups can share files
	standby, base, next := filepath.Join(dir, "standby"), filepath.Join(dir, "base"), filepath.Join(dir, "next")
	h.StandbyKey = createKey(t, s, "standby", token.Backup, "*/*/*", control.KeyLogins{})
	follow(t, *released, standby, s.as(h.StandbyKey).context, func() {
		await.True(t, "the standby's report", func() bool { return hasReported(t, s) })
		p.Must(nil, "backup", base)
		addVersion(t, s.connect(t), h)
		h.Tiered = extendTiered(t, s, h.Tiered)
		p.Must(nil, "backup", next, "--base", base)
	})
	before, after := segmentsOf(t, base), segmentsOf(t, next)
	if shared := sameFiles(before, after); shared == 0 || shared == len(after) {
		t.Fatalf("the backup shares %d of its %d segments with its base, want some", shared, len(after))
	}
	keep(t, newFixture(t, "standby", *h), "data", standby)
	keep(t, newFixture(t, "incremental", *h), "data", next)
}

// addVersion appends a record to the stream "versions", and to the list of contents.
func addVersion(t *testing.T, conn *client.Client, h *held) {
	t.Helper()
	_, err := conn.Publisher("versions").Publish(within(t), client.Record{Key: []byte("k"), Value: []byte("added")})
	must(t, err)
	h.Records["versions/0"] = append(h.Records["versions/0"], "k added")
}

// segmentsOf returns the segments of a backup or a standby by their relative paths.
func segmentsOf(t *testing.T, dir string) map[string]os.FileInfo {
	t.Helper()
	names, err := fs.Glob(os.DirFS(dir), "shards/*/*/*.seg")
	must(t, err)
	segments := map[string]os.FileInfo{}
	for _, name := range names {
		info, err := os.Stat(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) { // a running standby has deleted it since the listing
			continue
		}
		must(t, err)
		segments[name] = info
	}
	return segments
}

// sameFiles counts the segments that are the same file in both sets, and have not been written since.
func sameFiles(a, b map[string]os.FileInfo) (n int) {
	for name, info := range a {
		if other, found := b[name]; found && os.SameFile(info, other) && info.ModTime().Equal(other.ModTime()) {
			n++
		}
	}
	return n
}

// copyStandby returns a copy of a fixture's standby.
func copyStandby(t *testing.T, fixture string) *secondsite.Standby {
	t.Helper()
	standby := &secondsite.Standby{Binary: process.Binary(t), Dir: filepath.Join(t.TempDir(), "data")}
	copyDir(t, standby.Dir, filepath.Join(fixture, "data"))
	return standby
}

// promote makes a node's directory of a standby's. Without --force, that fails unless every shard is whole.
func promote(t *testing.T, standby *secondsite.Standby) {
	t.Helper()
	_, err := standby.Promote(within(t))
	must(t, err)
	dropExpiredCA(t, filepath.Join(standby.Dir, "control", "identity"))
}

func TestReleasedStandbyIsPromoted(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "standby") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			standby := copyStandby(t, fixture)
			promote(t, standby)
			nodeHolds(t, standby.Dir, loadHeld(t, fixture), true)
		})
	}
}

// The fixture "node" of the same release is the standby's primary. Both sides are upgraded.
func TestReleasedStandbyResumes(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "standby") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			n, want := startFixture(t, filepath.Join(filepath.Dir(fixture), "node"))
			primary := site{context: n.Context()}
			if !hasReported(t, primary) {
				t.Error("the primary has lost the standby's report")
			}
			standby := copyStandby(t, fixture)
			before := segmentsOf(t, standby.Dir)
			follow(t, standby.Binary, standby.Dir, primary.as(want.StandbyKey).context, func() { addVersion(t, n.Connect(), &want) })
			n.Stop()
			// A standby that starts again from nothing would pass the other checks.
			if kept := sameFiles(before, segmentsOf(t, standby.Dir)); kept < len(before)/2 {
				t.Errorf("the standby has kept only %d of its %d segments", kept, len(before))
			}

			promote(t, standby)
			promoted := startOn(t, standby.Dir)
			got := read(t, promoted.Connect(), "orders", "versions")
			if !maps.EqualFunc(got, want.Records, slices.Equal) {
				t.Errorf("the promoted standby holds %.20q, want %.20q", got, want.Records)
			}
			nodeLasts(t, promoted)
		})
	}
}

// The backup's base no longer exists.
func TestReleasedIncrementalBackupRestores(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "incremental") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			t.Parallel()
			data := filepath.Join(t.TempDir(), "data")
			step{command: "restore " + filepath.Join(fixture, "data") + " --data " + data}.run(t, process.Binary(t), "", "")
			dropExpiredCA(t, filepath.Join(data, "control", "identity"))
			nodeHolds(t, data, loadHeld(t, fixture), true)
		})
	}
}
