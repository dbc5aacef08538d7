// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
	"margay.dev/wire/await"
)

// This file covers the fixture "note": a single node with a state note. A note needs 8 MiB of records, so the
// fixture is an archive.

const (
	noteArchive = "data.zip"
	noteRecords = 40 // records of [bulkValue] bytes each
	noteCursor  = 3  // records that the durable reader has consumed
)

// notedRecord has a key, so that the note also holds versions.
func notedRecord(offset int) client.Record {
	r := bulkRecord(offset)
	r.Key = fmt.Append(nil, "key-", offset)
	return r
}

func stateNotes(t *testing.T, data string) []string {
	t.Helper()
	notes, err := filepath.Glob(filepath.Join(data, "shards", "*", "*", "state"))
	must(t, err)
	return notes
}

func TestWriteFixturesOfStateNote(t *testing.T) {
	needWriting(t)
	p := process.Start(t, process.Config{Binary: *released})
	p.Must(nil, "stream", "create", "bulk")
	publisher := p.Connect().Publisher("bulk")
	for offset := range noteRecords {
		if offset == noteCursor { // early, so that only the note has the cursor for a start that uses the note
			p.Must(nil, "sub", "bulk", "--durable", "reader", "--from", "earliest", "--end")
		}
		_, err := publisher.Publish(within(t), notedRecord(offset), client.IfVersion(0))
		must(t, err)
	}
	await.True(t, "the state note", func() bool { return len(stateNotes(t, p.Data())) == 1 })
	p.Stop()

	kept := t.TempDir()
	keep(t, kept, "data", p.Data())
	var archive bytes.Buffer
	w := zip.NewWriter(&archive)
	must(t, w.AddFS(os.DirFS(kept)))
	must(t, w.Close())
	must(t, os.WriteFile(filepath.Join(newFixture(t, "note", held{}), noteArchive), archive.Bytes(), 0o600))
}

func TestReleasedStateNoteIsRead(t *testing.T) {
	t.Parallel()
	for _, fixture := range fixturesOf(t, "note") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			archive, err := zip.OpenReader(filepath.Join(fixture, noteArchive))
			must(t, err)
			defer archive.Close()
			unpacked := t.TempDir()
			must(t, os.CopyFS(unpacked, archive))
			data := copyFixture(t, unpacked)
			if len(stateNotes(t, data)) != 1 {
				t.Fatal("the fixture has no state note")
			}

			n := startOn(t, data)
			conn := n.Connect()
			s, err := conn.Subscribe(within(t), "bulk", client.Durable("reader"), client.UntilMark())
			must(t, err)
			defer s.Close()
			next := noteCursor
			for r, err := range s.Records(within(t)) {
				must(t, err)
				if !bytes.Equal(r.Value, notedRecord(next).Value) {
					t.Fatalf("record %d begins with %.8q", next, r.Value)
				}
				next++
			}
			if next != noteRecords {
				t.Errorf("the reader has ended at record %d, want %d", next, noteRecords)
			}
			if _, err := conn.Publisher("bulk").Publish(within(t), notedRecord(0), client.IfVersion(1)); err != nil {
				t.Errorf("a write at the first key's version: %v", err)
			}
			nodeLasts(t, n)
		})
	}
}
