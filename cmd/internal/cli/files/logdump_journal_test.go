// SPDX-License-Identifier: Apache-2.0

package files_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"margay.dev/cmd/internal/cli/clitest"
	"margay.dev/storage"
	"margay.dev/storage/storagetest"
	"margay.dev/storage/vfs"
	"margay.dev/wire/batch"
)

// afterPowerCut returns a data directory in which only the journal has the records of two logs. They
// wrote three frames each, in turn. damage changes the journal, and gets the byte of its first frame.
func afterPowerCut(t *testing.T, damage func(journal []byte, firstFrame int)) string {
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	live, cut := t.TempDir(), t.TempDir()
	d, err := storage.OpenDir(vfs.OS(), live, storage.Identity{Node: "n", Cluster: "c"})
	must(err)
	defer func() { must(d.Close()) }()
	d.Journal().Configure(storage.JournalOptions{Sharers: 1})
	var logs [2]*storage.Disk
	writers := [2]*storagetest.Writer{storagetest.NewWriter(), storagetest.NewWriter()}
	for i := range logs {
		id := batch.LogID{15: byte(i + 1)}
		logs[i], err = storage.Create(storage.Options{FS: d.FS(), Dir: d.ShardDir(id, 0), ID: id, Journal: d.Journal(), ShareFlushes: true})
		must(err)
		must(logs[i].Append(writers[i].Checkpoint(1, 0)...))
	}
	must(os.CopyFS(filepath.Join(cut, "shards"), os.DirFS(filepath.Join(live, "shards"))))
	for i := range 6 {
		l := logs[i%2]
		must(l.Append(writers[i%2].Record(10)))
		_, err := l.FlushShared(l.Flush)
		must(err)
	}
	for _, name := range []string{"identity.json", storage.JournalName} {
		file, err := os.ReadFile(filepath.Join(live, name))
		must(err)
		if name == storage.JournalName {
			damage(file, bytes.Index(file, []byte("MGJF")))
		}
		must(os.WriteFile(filepath.Join(cut, name), file, 0o600))
	}
	for _, l := range logs {
		must(l.Close())
	}
	return cut
}

func TestLogRepairLosesNothingToAFlippedBitInTheJournal(t *testing.T) {
	dir := afterPowerCut(t, func(journal []byte, firstFrame int) { journal[firstFrame+100] ^= 1 })
	got := clitest.Shell{}.Run(t.Context(), "log", "repair", dir, "--accept-loss")
	if got.Code != 0 || strings.Count(got.Out, "nothing to repair") != 2 {
		t.Errorf("repair: %+v", got)
	}
	got = clitest.Shell{}.Run(t.Context(), "log", "dump", dir, "-o", "json")
	if got.Code != 0 || strings.Count(got.Out, "\n") != 6 {
		t.Errorf("dump: %+v", got)
	}
}

func TestLogDumpReadsADamagedJournal(t *testing.T) {
	dir := afterPowerCut(t, func(journal []byte, firstFrame int) { clear(journal[firstFrame:][:512]) })
	got := clitest.Shell{}.Run(t.Context(), "log", "repair", dir, "--accept-loss")
	if got.Code != 0 || strings.Count(got.Out, "nothing to repair") != 1 || !strings.Contains(got.Out, "deleted offsets 0 to 1,") {
		t.Errorf("repair: %+v", got)
	}
	if got = (clitest.Shell{}).Run(t.Context(), "log", "dump", filepath.Join(dir, "shards"), "-o", "json"); strings.Count(got.Out, "\n") != 5 {
		t.Errorf("the logs lack records after the hole: %+v", got)
	}
	kept, err := filepath.Glob(filepath.Join(dir, "lost", "journal-*"))
	if err != nil || len(kept) != 1 {
		t.Fatalf("lost/ has the journals %v (%v)", kept, err)
	}
	got = clitest.Shell{}.Run(t.Context(), "log", "dump", kept[0], "-o", "json")
	for log, want := range map[batch.LogID]int{{15: 1}: 2, {15: 2}: 3} {
		if n := strings.Count(got.Out, `"log_id":"`+log.String()+`"`); got.Code != 4 || n != want {
			t.Errorf("the dump has %d records of log %s, want %d: %+v", n, log, want, got)
		}
	}
	if got = (clitest.Shell{}).Run(t.Context(), "log", "dump", filepath.Join(dir, "identity.json")); got.Code == 0 || got.Out != "" {
		t.Errorf("dump of another file: %+v", got)
	}
}
