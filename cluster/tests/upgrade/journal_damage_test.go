// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/cluster/process"
	"margay.dev/wire/control"
)

func TestNodeStartsWithAFlippedBitInEveryJournalFrame(t *testing.T) {
	p := process.Start(t, process.Config{})
	records := crashWithJournal(t, p)
	name := filepath.Join(p.Data(), "journal")
	file, err := os.ReadFile(name)
	must(t, err)
	file[40] ^= 1 // the header's start position
	for at := 0; at < len(file); at += 512 {
		if bytes.HasPrefix(file[at:], []byte("MGJF")) {
			file[at+50] ^= 1
		}
	}
	must(t, os.WriteFile(name, file, 0o600))
	p.Must(nil, "log", "verify", p.Data())
	p.Start()
	wantRecords(t, p, records)
}

func TestRepairedQueueCountsOnlyMessagesThatExist(t *testing.T) {
	p := process.Start(t, process.Config{})
	p.Must(nil, "queue", "create", "jobs", "--shards", "2")
	p.Must(nil, "group", "create", "jobs", "workers")
	p.Must(nil, "push", "jobs", "before")
	crashWithJournal(t, p)
	must(t, os.Remove(filepath.Join(p.Data(), "journal")))
	p.Must(nil, "log", "repair", p.Data(), "--accept-loss")
	p.Start()
	wantReady := func(want uint64) {
		t.Helper()
		for _, exact := range []string{"--exact=false", "--exact=true"} {
			var g control.GroupDocument
			must(t, json.Unmarshal([]byte(p.Must(nil, "group", "info", "jobs", "workers", exact, "-o", "json")), &g))
			if g.Ready != want {
				t.Errorf("%s: %d messages are ready, want %d", exact, g.Ready, want)
			}
		}
	}
	wantReady(1)
	p.Must(nil, "push", "jobs", "after")
	wantReady(2)
}
