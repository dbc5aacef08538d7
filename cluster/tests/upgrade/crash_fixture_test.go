// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"margay.dev/client"
	"margay.dev/cluster/process"
)

// fillAndCrash publishes to several shards until they share flushes, and kills the node.
func fillAndCrash(t *testing.T, p *process.Process) held {
	t.Helper()
	p.Must(nil, "stream", "create", "wide", "--shards", "8")
	h, pub := held{Records: map[string][]string{}}, p.Connect().Publisher("wide")
	for ctx, n, entries := within(t), 0, 0.0; entries < 20; {
		if n > 5000 {
			t.Fatal("the flushes are too fast to be shared, so the fixture would be large: set TMPDIR to a directory on a disk")
		}
		var records []client.Record
		var futures []client.Future
		for range 24 {
			n++
			r := client.Record{Key: fmt.Append(nil, "key-", n), Value: fmt.Appendf(nil, "<value-%d>", n)}
			records, futures = append(records, r), append(futures, pub.PublishAsync(ctx, r))
		}
		for i, f := range futures {
			ack, err := f.Wait(ctx)
			must(t, err)
			shard := fmt.Sprint("wide/", ack.Shard)
			h.Records[shard] = append(h.Records[shard], fmt.Sprintf("%s %s", records[i].Key, records[i].Value))
		}
		metrics, err := p.Metrics()
		must(t, err)
		entries = metrics["margay_journal_entries_total"]
	}
	p.Kill()
	return h
}

// cutPower removes from the segments what only the journal had flushed. A kill leaves those bytes
// in place, and the records would then be read without any replay. See docs/formats/journal.md.
func cutPower(t *testing.T, data string) {
	t.Helper()
	const headerBlock, frameHeader, entryHeader, sector = 4096, 32, 40, 512
	le := binary.LittleEndian
	ring := readFile(t, data, "journal")[headerBlock:] // a fixture has not filled its first lap
	for bytes.HasPrefix(ring, []byte("MGJF")) {
		end := frameHeader + int(le.Uint32(ring[4:]))
		for entry := ring[frameHeader:end]; len(entry) > 0; entry = entry[entryHeader+le.Uint32(entry[20:]):] {
			shard, base, position := le.Uint32(entry[16:]), le.Uint64(entry[24:]), int64(le.Uint64(entry[32:]))
			segment := filepath.Join(data, "shards", fmt.Sprintf("%x/%d/%020d.seg", entry[:16], shard, base))
			info, err := os.Stat(segment)
			must(t, err)
			must(t, os.Truncate(segment, min(position, info.Size())))
		}
		ring = ring[(end+sector-1)/sector*sector:]
	}
}

// onlyInJournal counts the records whose value is in no segment.
func onlyInJournal(t *testing.T, data string, h held) (n int) {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(data, "shards", "*", "*", "*.seg"))
	must(t, err)
	var segments []byte
	for _, name := range names {
		segments = append(segments, readFile(t, name)...)
	}
	for _, records := range h.Records {
		for _, r := range records {
			if _, value, _ := strings.Cut(r, " "); !bytes.Contains(segments, []byte(value)) {
				n++
			}
		}
	}
	return n
}

func TestReleasedJournalIsReplayed(t *testing.T) {
	for _, fixture := range fixturesOf(t, "crash") {
		t.Run(fixtureName(fixture), func(t *testing.T) {
			data, want := copyFixture(t, fixture), loadHeld(t, fixture)
			before := onlyInJournal(t, data, want)
			cutPower(t, data)
			if after := onlyInJournal(t, data, want); before != 0 || after < 20 {
				t.Fatalf("the segments lack %d records before the power cut, and %d after it", before, after)
			}
			n := startOn(t, data)
			got := read(t, n.Connect(), "wide")
			for shard, records := range want.Records {
				if !slices.Equal(got[shard], records) {
					t.Errorf("%s holds %q, want %q", shard, got[shard], records)
				}
			}
			ack, err := n.Connect().Publisher("wide").Publish(within(t), client.Record{Value: []byte("next")})
			if err != nil || ack.Offset != uint64(len(want.Records[fmt.Sprint("wide/", ack.Shard)])) {
				t.Errorf("the next record: %+v, %v", ack, err)
			}
			nodeLasts(t, n)
		})
	}
}
