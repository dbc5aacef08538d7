// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// crashWithJournal publishes to many shards until they share flushes, and kills the node. It returns
// the number of records.
func crashWithJournal(t *testing.T, p *process.Process) (records int) {
	t.Helper()
	p.Must(nil, "stream", "create", "wide", "--shards", "32")
	pub := p.Connect().Publisher("wide")
	for ctx, entries := within(t), 0.0; entries < 100; {
		var futures []client.Future
		for range 200 {
			records++
			futures = append(futures, pub.PublishAsync(ctx, client.Record{Key: fmt.Append(nil, records), Value: []byte("v")}))
		}
		for _, f := range futures {
			_, err := f.Wait(ctx)
			must(t, err)
		}
		metrics, err := p.Metrics()
		must(t, err)
		entries = metrics["margay_journal_entries_total"]
	}
	p.Kill()
	return records
}

func wantRecords(t *testing.T, p *process.Process, want int) {
	t.Helper()
	if got := len(strings.Fields(p.Must(nil, "sub", "wide", "--from", "earliest", "--end", "-o", "raw"))); got != want {
		t.Fatalf("read %d records, want %d", got, want)
	}
}

func TestLostJournalIsReportedAndRepaired(t *testing.T) {
	p := process.Start(t, process.Config{})
	records := crashWithJournal(t, p)
	must(t, os.Remove(filepath.Join(p.Data(), "journal")))
	const reason = "journal was damaged or missing"
	if r := p.Command(nil, "log", "verify", p.Data()); r.Code != 4 || !strings.Contains(r.Stdout, reason) {
		t.Fatalf("verify: %+v", r)
	}
	p.Start()
	if r := p.Command(nil, "pub", "wide", "refused", "--key", strconv.Itoa(records)); r.Code == 0 || !strings.Contains(r.Stderr, reason) {
		t.Fatalf("pub: %+v", r)
	}
	if exit := p.Stop(); !strings.Contains(exit.Stderr, "margay log repair") {
		t.Errorf("the node's log names no remedy: %v", exit)
	}
	p.Must(nil, "log", "repair", p.Data(), "--accept-loss")
	p.Start()
	wantRecords(t, p, records) // a kill loses no written bytes

	// The repair has reserved billions of offsets, which are neither records nor lost messages.
	await.True(t, "the number of records", func() bool {
		return strings.Contains(p.Must(nil, "stream", "info", "wide", "-o", "json"), `"records":`+strconv.Itoa(records)+",")
	})
	p.Must(nil, "group", "create", "wide", "trimmed")
	p.Must(nil, "pub", "wide", "after the gap", "--key", strconv.Itoa(records))
	p.Must(nil, "consume", "wide", "--group", "read", "--ack", "--count", strconv.Itoa(records+1))
	p.Must(nil, "trim", "wide", "--before", "latest", "--yes")
	p.Stop()
	p.Start()
	for group, want := range map[string]int{"read": 0, "trimmed": records + 1} {
		info, err := p.Connect().Queue("wide").Group(group).Info(within(t))
		must(t, err)
		if info.Totals.Lost != uint64(want) || info.Ready != 0 {
			t.Errorf("group %s has lost %d messages, want %d; %d are ready", group, info.Totals.Lost, want, info.Ready)
		}
	}
}
