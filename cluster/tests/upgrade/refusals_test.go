// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster/local"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file covers the processes that must not start: those that meet the release's processes below the newest
// format version, and those whose max_format is lower. Each exits with the remedy, and changes nothing.

// The words that a refusal must have.
const (
	raiseRemedy     = "run `margay format raise 9 --yes`"
	maxFormatRemedy = "remove the setting"
)

// exitRefused is the exit code of a refusal.
const exitRefused = 4

// filesOf returns the checksums of a directory's files by their paths. It is empty if there is no directory.
func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	sums := map[string]string{}
	if _, err := os.Stat(dir); err != nil {
		return sums
	}
	must(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() && entry.Name() != "LOCK" {
			sums[path] = fmt.Sprintf("%x", sha256.Sum256(readFile(t, path)))
		}
		return err
	}))
	return sums
}

// wantUnchanged reports each entry that differs.
func wantUnchanged(t *testing.T, before, after map[string]string) {
	t.Helper()
	both := maps.Clone(before)
	maps.Copy(both, after)
	for _, name := range slices.Sorted(maps.Keys(both)) {
		if before[name] != after[name] {
			t.Errorf("the refused process has changed %s from %q to %q", name, before[name], after[name])
		}
	}
}

// catalog returns those parts of the catalog that do not change while a cluster only serves its clients.
// Broker b3 must be running.
func (r *rolling) catalog() map[string]string {
	r.t.Helper()
	saved := savedCatalog(r.t, r.Process("b3").Data)
	parts := map[string]string{"the format version": fmt.Sprint(saved.Format, saved.NextFormat)}
	for _, n := range saved.Nodes {
		parts["the start of "+n.ID] = fmt.Sprint(n.Incarnation)
	}
	if r.Postgres() == nil {
		return parts
	}
	dump, err := r.Postgres().Dump(within(r.t))
	must(r.t, err)
	changing := []string{"shard", "commit", "event", "audit", "api_key", "revocation"} // by elections and logins
	for line := range strings.Lines(string(dump)) {
		// A row of the catalog has a kind, a key, a value and a version.
		if row := strings.Split(line, "\t"); len(row) == 4 && !slices.Contains(changing, row[0]) {
			parts["the row "+row[0]+" "+row[1]] = row[2]
		}
	}
	return parts
}

// refuses starts this tree's binary in place of a stopped process, which must exit with the remedy.
func (r *rolling) refuses(name, remedy string, flags ...string) {
	t, p := r.t, r.Process(name)
	t.Helper()
	files, catalog, logged := filesOf(t, p.Data), r.catalog(), len(readFile(t, p.Log))
	r.use(name, process.Binary(t), flags...)
	err := r.Cluster.Cluster.Start(within(t), name)
	wantRefused(t, name, err, readFile(t, p.Log)[logged:], remedy)
	wantUnchanged(t, files, filesOf(t, p.Data))
	wantUnchanged(t, catalog, r.catalog())
}

// newBrokerRefuses adds a broker or a joined node of this tree, which must exit with the remedy.
func (r *rolling) newBrokerRefuses() {
	t := r.t
	t.Helper()
	const name = "b4"
	catalog := r.catalog()
	r.use(name, process.Binary(t))
	_, err := r.Cluster.Cluster.Add(within(t))
	wantRefused(t, name, err, readFile(t, r.Process(name).Log), raiseRemedy)
	wantUnchanged(t, map[string]string{}, filesOf(t, r.Process(name).Data))
	wantUnchanged(t, catalog, r.catalog())
}

// wantRefused checks the error of a process's start, and what the process has logged.
func wantRefused(t *testing.T, name string, err error, log []byte, remedy string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), fmt.Sprint("exit status ", exitRefused)) {
		t.Fatalf("start %s: got %v, want the exit code %d", name, err, exitRefused)
	}
	wantText(t, "the refusal of "+name, string(log), remedy)
}

// awaitDown waits until the catalog has a stopped broker as down.
func (r *rolling) awaitDown(name string) {
	r.t.Helper()
	await.True(r.t, name+" to be down", func() bool {
		nodes, err := r.Control().Nodes(r.t.Context())
		return err == nil && !slices.ContainsFunc(nodes, func(n control.NodeDocument) bool { return n.Name == name && n.State == "up" })
	})
}

// standbyRefuses starts this tree's binary on the standby's directory, and the release's again.
func (r *rolling) standbyRefuses() {
	t := r.t
	t.Helper()
	must(t, r.standby.Stop())
	files := filesOf(t, r.standby.Dir)
	command := fmt.Sprintf("standby --context %s.yaml --data %[1]s", r.standby.Dir)
	refusal := step{command: command, code: exitRefused}.run(t, process.Binary(t), "", "")
	wantText(t, "the standby's refusal", refusal, raiseRemedy)
	wantUnchanged(t, files, filesOf(t, r.standby.Dir))
	must(t, r.standby.Start(within(t)))
	r.standbyCatchesUp()
}

// The operator forgets `margay format raise`, and replaces one process of a default cluster under load.
func TestReleasedBinaryBelowTheNewestFormatIsLeftAlone(t *testing.T) {
	needReleased(t)
	for store, tc := range map[string]struct{ processes, replaced []string }{
		local.Embedded: {[]string{"cp1", "b1", "b2", "b3"}, []string{"cp1"}}, // only the brokers can reveal the release
		local.Postgres: {[]string{"cp1", "cp2", "b1", "b2", "b3"}, []string{"b1", "cp2"}},
		local.Joined:   {[]string{"b1", "b2", "b3"}, []string{"b1", "b2"}}, // the founder, and another
	} {
		t.Run(store, func(t *testing.T) {
			t.Parallel()
			r := startRolling(t, store, tc.processes)
			for _, name := range tc.replaced {
				r.progress()
				r.Stop(name)
				if slices.Contains(r.Brokers(), name) {
					r.awaitDown(name)
				}
				r.refuses(name, raiseRemedy)
				r.refuses(name, maxFormatRemedy, "--max-format", fmt.Sprint(releasedDefault))
				r.use(name, *released)
				r.Start(name)
			}
			r.progress()
			awaitFormat(t, r.Control(), releasedDefault)

			r.addStandby()
			r.standbyRefuses()
			awaitFormat(t, r.Control(), releasedDefault+1) // the release's standby needs that
			r.check()
			r.noPublishFailed()
			r.newBrokerRefuses()
		})
	}
}

// The operator has kept the way back open with max_format, and leaves that setting in place.
func TestReleasedBinaryKeepsANodeWithALowerMaxFormat(t *testing.T) {
	needReleased(t)
	held := []string{"--max-format", fmt.Sprint(releasedDefault)}
	old := process.Start(t, process.Config{Binary: *released, Args: held})
	runSteps(t, *released, old, "margay", writeSteps)
	old.Kill()
	files := filesOf(t, old.Data())
	p := process.New(t, process.Config{Data: old.Data(), Args: held})
	p.Spawn()
	select {
	case <-p.Ready():
		t.Fatal("the node has started")
	case <-p.Exited():
	}
	if exit := p.Wait(); exit.Code != exitRefused || !strings.Contains(exit.Stderr, maxFormatRemedy) {
		t.Errorf("%v, want the exit code %d and the remedy", exit, exitRefused)
	}
	wantUnchanged(t, files, filesOf(t, old.Data()))
	old.Start()
	runSteps(t, *released, old, "margay", readSteps)
}
