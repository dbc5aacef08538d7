// SPDX-License-Identifier: Apache-2.0

package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/cluster"
	"margay.dev/cluster/internal/operator"
	"margay.dev/cluster/process"
	"margay.dev/storage/tier"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

const archivedRecords = 40

// archivedValue ends in a dot because [wantRecovered] searches raw objects. Without it, value 7 and a
// following byte "6" would match value 76.
func archivedValue(i int) string { return fmt.Sprintf("%01999d.", i) }

// archive publishes records to the tiered stream "events", and waits until the first of them has left the
// disk of the node with that data directory.
func archive(t *testing.T, s restorable, data string, from int) {
	t.Helper()
	c := s.Connect()
	defer c.Close()
	publisher := c.Publisher("events")
	for i := from; i < from+archivedRecords; i++ {
		publish(t, publisher, "", archivedValue(i))
	}
	await.True(t, "the segments to leave the disk", func() bool {
		files, _ := filepath.Glob(filepath.Join(data, "shards", "*", "0", "*.seg"))
		return len(files) > 0 && len(files) < 5
	})
}

func wantArchived(t *testing.T, s restorable, count int) {
	t.Helper()
	c := s.Connect()
	defer c.Close()
	records := readAll(t, c, "events")
	for i, r := range records {
		followsSkip := r.Offset > 1<<50
		if (r.Offset != uint64(i) && !followsSkip) || string(r.Value) != archivedValue(i) {
			t.Fatalf("record %d has offset %d, or another value", i, r.Offset)
		}
	}
	if len(records) != count {
		t.Fatalf("the stream has %d records, want %d", len(records), count)
	}
}

func createArchive(t *testing.T, s restorable) {
	cc := s.Context()
	spec := control.LogSpec{Name: "events", Tiered: new(true), SegmentBytes: new(int64(4 << 10)), LocalMaxBytes: new(int64(4 << 10))}
	succeeds(t)(s.Control().Logs(control.PresetStream).Create(within(t), cc.Tenant, cc.Namespace, spec))
}

// storeConfig returns a configuration file that names a directory as the store.
func storeConfig(t *testing.T, store string) string {
	file := filepath.Join(t.TempDir(), "margay.yaml")
	succeeds(t)(nil, os.WriteFile(file, fmt.Appendf(nil, "tier:\n  url: file://%s\n", store), 0o600))
	return file
}

func TestBackupOfTieredStream(t *testing.T) {
	ok, old := succeeds(t), process.Start(t, process.Config{})
	cc, oldStore := old.Context(), filepath.Join(old.Data(), "tier")
	expect := func(code int, text string, args ...string) {
		t.Helper()
		if out := operator.Run(t, cc, code, args...); !strings.Contains(out, text) {
			t.Errorf("%q: no %q in:\n%s", args, text, out)
		}
	}
	createArchive(t, old)
	archive(t, old, old.Data(), 0)
	whole, thin := t.TempDir(), t.TempDir()
	expect(0, "backed up 1 log", "backup", whole)
	expect(0, "depends on the store", "backup", thin, "--skip-remote")
	expect(0, "depends on the store", "restore", thin, "--check")
	expect(0, "", "shard", "verify", "events")

	objects, _ := filepath.Glob(filepath.Join(oldStore, "*", "0", "*"))
	first, aside := objects[0], filepath.Join(t.TempDir(), "object")
	ok(nil, flipBit(first))
	expect(4, filepath.Base(first), "backup", t.TempDir(), "--wait=1h")
	ok(nil, os.Rename(first, aside))
	expect(4, filepath.Base(first), "backup", t.TempDir(), "--wait=1h")
	old.Stop()

	// restored restores a node, checks its records, and has it upload more.
	restored := func(backup, config, text string, flags ...string) {
		t.Helper()
		var args []string
		if config != "" {
			args = []string{"--config", config}
		}
		p := process.New(t, process.Config{Args: args})
		expect(0, text, append(append([]string{"restore", backup, "--data", p.Data()}, args...), flags...)...)
		p.Start()
		archive(t, p, p.Data(), archivedRecords)
		wantArchived(t, p, 2*archivedRecords)
		p.Stop()
	}
	refused := func(backup, text string, flags ...string) {
		t.Helper()
		data := filepath.Join(t.TempDir(), "data")
		expect(4, text, append([]string{"restore", backup, "--data", data}, flags...)...)
		if _, err := os.Stat(data); err == nil {
			t.Errorf("%q: the destination was created", text)
		}
	}
	restored(whole, "", "tier.url is not set")

	empty := t.TempDir()
	emptyConfig, oldConfig := storeConfig(t, empty), storeConfig(t, oldStore)
	before := treeSum(t, empty) + treeSum(t, oldStore)
	refused(whole, "--claim-store", "--config", emptyConfig)
	refused(whole, "lacks 1 of", "--config", oldConfig)
	refused(thin, "--skip-remote")
	refused(thin, "the store of the cluster that was backed up", "--config", emptyConfig, "--claim-store")
	expect(0, filepath.Base(first), "restore", thin, "--data", t.TempDir(), "--config", oldConfig)
	if treeSum(t, empty)+treeSum(t, oldStore) != before {
		t.Error("a store was changed without a claim")
	}
	restored(whole, emptyConfig, "restored", "--claim-store")

	ok(nil, os.Rename(aside, first)) // it is damaged, and has the right size
	restored(whole, oldConfig, "restored", "--claim-store")
	restored(thin, oldConfig, "restored", "--claim-store")

	copied, _ := filepath.Glob(filepath.Join(whole, "shards", "*", "0", filepath.Base(first)))
	ok(nil, os.Remove(copied[0]))
	refused(whole, "incomplete or damaged")
}

func TestRestoreRefusesTheStoreOfARunningNode(t *testing.T) {
	t.Parallel() // it mostly waits for the node's next reading of the store
	original := process.Start(t, process.Config{})
	cc, store, backup := original.Context(), filepath.Join(original.Data(), "tier"), t.TempDir()
	createArchive(t, original)
	archive(t, original, original.Data(), 0)
	operator.Run(t, cc, 0, "backup", backup)
	await.True(t, "the node to show its presence", func() bool {
		present, _ := filepath.Glob(filepath.Join(store, "running", "*"))
		return len(present) == 1 && filepath.Ext(present[0]) != ".tmp"
	})
	restore := []string{"restore", backup, "--data", t.TempDir(), "--config", storeConfig(t, store), "--claim-store"}
	if out := operator.Run(t, cc, 4, restore...); !strings.Contains(out, "still running") {
		t.Errorf("the refusal does not name its cause:\n%s", out)
	}
	archive(t, original, original.Data(), archivedRecords) // it still owns the store
	if out := operator.Run(t, cc, 0, append(restore, "--force-claim")...); !strings.Contains(out, "must stay stopped") {
		t.Errorf("a forced claim gave no warning:\n%s", out)
	}
}

func TestRestoreTieredClusterToAnEmptyStore(t *testing.T) {
	if testing.Short() {
		t.Skip("restarts a cluster")
	}
	ok, store := succeeds(t), t.TempDir()
	c := cluster.Start(t, cluster.Config{Settings: []string{"tier.url=file://" + store}})
	operator.Run(t, c.Context(), 0, "tier", "claim")
	createArchive(t, c)
	archive(t, c, c.Process("b1").Data, 0)
	operator.Run(t, c.Context(), 0, "shard", "verify", "events", "--wait=1m")
	backup := t.TempDir()
	operator.Run(t, c.Context(), 0, "backup", backup)

	c.Kill(c.Brokers()...)
	ok(nil, os.RemoveAll(store))
	ok(nil, os.Mkdir(store, 0o700))
	catalog := []string{"restore", backup, "--certs", c.Certs(), "--brokers=b1,b2,b3", "--catalog", "--data", t.TempDir()}
	if out := operator.Run(t, c.Context(), 4, catalog...); !strings.Contains(out, "set tier.url") {
		t.Errorf("a restore without a store:\n%s", out)
	}
	operator.Restore(t, c, backup, []string{"cp1"}, "--config", storeConfig(t, store), "--claim-store")
	operator.Restore(t, c, backup, c.Brokers())
	c.Start("cp1")
	c.Start(c.Brokers()...)
	archive(t, c, c.Process("b1").Data, archivedRecords)
	leader := c.Leader("events", 0)
	c.Kill(leader)
	wantArchived(t, c, 2*archivedRecords)

	c.Start(leader)
	operator.Run(t, c.Context(), 0, "stream", "delete", "events", "--yes")
	await.True(t, "the store to hold only its owner", func() bool {
		left, err := os.ReadDir(store)
		// The killed leader's presence object stays if the stream is deleted before it has renewed that.
		left = slices.DeleteFunc(left, func(e os.DirEntry) bool { return e.Name()+"/" == tier.PresencePrefix })
		return err == nil && len(left) == 1
	})
}
