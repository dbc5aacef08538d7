// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/batch"
)

// awaitPruneAdvice waits until the status advises a prune so many times.
func awaitPruneAdvice(t *testing.T, s restorable, want int) {
	t.Helper()
	await.True(t, "the warnings of unused objects", func() bool {
		status, err := s.Control().Status(within(t))
		got := 0
		for _, w := range status.Warnings {
			got += strings.Count(w.Reason, "margay tier prune")
		}
		return err == nil && got == want
	})
}

func wantPrune(t *testing.T, s restorable, code int, text string, args ...string) {
	t.Helper()
	if out := operator.Run(t, s.Context(), code, append([]string{"tier", "prune"}, args...)...); !strings.Contains(out, text) {
		t.Errorf("%q: no %q in:\n%s", args, text, out)
	}
}

func segmentObjects(store string) []string {
	objects, _ := filepath.Glob(filepath.Join(store, "*", "0", "0*[0-9a-f]")) // the pattern is valid
	return objects
}

func TestObjectsThatABackupLacksAreReportedAndPruned(t *testing.T) {
	t.Parallel()
	ok, old := succeeds(t), process.Start(t, process.Config{})
	noStream, noRecords := t.TempDir(), t.TempDir()
	operator.Run(t, old.Context(), 0, "backup", noStream)
	createArchive(t, old)
	operator.Run(t, old.Context(), 0, "backup", noRecords)
	archive(t, old, old.Data(), 0)
	old.Stop()
	id := filepath.Base(filepath.Dir(filepath.Dir(segmentObjects(filepath.Join(old.Data(), "tier"))[0])))

	// restore starts a node from a backup, with copies of the old node's store and of the given directories.
	restore := func(backup string, dirs ...string) (p *process.Process, store string) {
		p = process.New(t, process.Config{})
		operator.Run(t, old.Context(), 0, "restore", backup, "--data", p.Data())
		for _, dir := range append(dirs, "tier") {
			ok(nil, os.RemoveAll(filepath.Join(p.Data(), dir)))
			ok(nil, os.CopyFS(filepath.Join(p.Data(), dir), os.DirFS(filepath.Join(old.Data(), dir))))
		}
		p.Start()
		operator.Run(t, p.Context(), 0, "tier", "claim", "--force")
		awaitPruneAdvice(t, p, 1)
		return p, filepath.Join(p.Data(), "tier")
	}
	pruneAndStop := func(p *process.Process, store, kind string) {
		before := len(segmentObjects(store))
		wantPrune(t, p, 0, kind)
		wantPrune(t, p, 0, "margay tier recover", "--yes")
		wantPrune(t, p, 0, "margay tier recover", "--accept-loss")
		wantPrune(t, p, 0, "no unused objects", batch.LogID{1}.String(), "--yes", "--accept-loss")
		if len(segmentObjects(store)) != before {
			t.Errorf("%s objects were removed without consent", kind)
		}
		wantPrune(t, p, 0, "removed", "--yes", "--accept-loss")
		if left := segmentObjects(store); len(left) > 0 {
			t.Errorf("the store still has %q", left)
		}
		awaitPruneAdvice(t, p, 0)
		p.Stop()
	}
	p, store := restore(noStream)
	pruneAndStop(p, store, "unlisted")
	p, store = restore(noRecords)
	pruneAndStop(p, store, "stray")

	p, store = restore(noStream, "shards") // an orphan
	wantPrune(t, p, 4, "has files of the log", "--yes", "--accept-loss")
	operator.Run(t, p.Context(), 0, "shard", "attach", id, "events", "--as=stream", "--shards=1")
	wantPrune(t, p, 0, "", "--yes", "--accept-loss")
	wantArchived(t, p, archivedRecords)
	awaitPruneAdvice(t, p, 0)
	operator.Run(t, p.Context(), 0, "stream", "delete", "events", "--yes")
	awaitPruneAdvice(t, p, 1)
	pruneAndStop(p, store, "unlisted")
}

func TestClusterFillsAndPrunesAReplacedStore(t *testing.T) {
	t.Parallel()
	ok, store := succeeds(t), t.TempDir()
	c := cluster.Start(t, cluster.Config{Settings: []string{"tier.url=file://" + store}})
	operator.Run(t, c.Context(), 0, "tier", "claim")
	operator.Run(t, c.Context(), 0, "stream", "create", "events", "--tiered", "--segment-bytes=4KiB")
	publisher := c.Connect().Publisher("events")
	for i := range archivedRecords {
		publish(t, publisher, "", archivedValue(i))
	}
	await.True(t, "the uploads", func() bool { return len(segmentObjects(store)) > 5 })
	first := segmentObjects(store)[0]

	// The new store has nothing but an object of an unknown log.
	ok(nil, os.Rename(store, filepath.Join(t.TempDir(), "old")))
	unknown := filepath.Join(store, tier.Name{Log: batch.LogID{1}, To: 1}.String())
	ok(nil, os.MkdirAll(filepath.Dir(unknown), 0o700))
	ok(nil, os.WriteFile(unknown, []byte("x"), 0o600))
	operator.Run(t, c.Context(), 0, "tier", "claim", "--force")
	await.True(t, "the repeated upload of a segment that is within the local limits", func() bool {
		again, _ := filepath.Glob(filepath.Join(filepath.Dir(first), filepath.Base(first)[:20]+"*"))
		return len(again) > 0
	})
	awaitPruneAdvice(t, c, 1)
	wantPrune(t, c, 0, "1 removed", "--yes", "--accept-loss")
	awaitPruneAdvice(t, c, 0)

	operator.Run(t, c.Context(), 0, "stream", "update", "events", "--local-max-bytes=4KiB")
	archive(t, c, c.Process("b1").Data, archivedRecords)
	wantArchived(t, c, 2*archivedRecords)
}

// The owner is written before the checks that can fail the command.
func TestFailedClaimDoesNotDenyThatItWroteTheOwner(t *testing.T) {
	t.Parallel()
	ok, store := succeeds(t), t.TempDir()
	obstacle := filepath.Join(store, "probe")
	ok(nil, os.WriteFile(obstacle, nil, 0o600))
	p := process.Start(t, process.Config{Args: []string{"--config", storeConfig(t, store)}})
	wantOutput(t, p, 4, "the claim may have been written", "tier", "claim")
	ok(os.Stat(filepath.Join(store, tier.OwnerName)))
	ok(nil, os.Remove(obstacle))
	wantOutput(t, p, 0, "claimed", "tier", "claim")
}
