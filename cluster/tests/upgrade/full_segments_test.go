// SPDX-License-Identifier: Apache-2.0

package upgrade_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"margay.dev/client"
	"margay.dev/cluster/internal/workload"
	"margay.dev/cluster/local"
	"margay.dev/wire/await"
	"margay.dev/wire/control"
)

// This file gives a [rolling] cluster a stream whose segments are large enough to get state notes.

const (
	bulkSegment = 24 << 20
	bulkValue   = 256 << 10
)

// bulkStream is a stream of one shard, whose records derive from their offsets. Its methods do nothing if it is nil.
type bulkStream struct {
	r      *rolling
	log    control.LogDocument
	length int
}

func bulkRecord(offset int) client.Record {
	return client.Record{Value: bytes.Repeat(fmt.Appendf(nil, "%08d", offset), bulkValue/8)}
}

// addBulk fills one segment, and half of the next.
func (r *rolling) addBulk() *bulkStream {
	r.t.Helper()
	spec := control.LogSpec{Name: "bulk", Shards: new(1), SegmentBytes: new(int64(bulkSegment))}
	b := &bulkStream{r: r, log: r.Create(control.PresetStream, spec)}
	r.Await(b.log.Name, local.Online)
	r.logs = append(r.logs, b.log)
	b.extend(bulkSegment * 3 / 2)
	return b
}

func (b *bulkStream) extend(size int) {
	if b == nil {
		return
	}
	t := b.r.t
	t.Helper()
	p := b.r.Connect().Publisher(b.log.Name)
	for range size / bulkValue {
		_, err := p.Publish(within(t), bulkRecord(b.length))
		must(t, err)
		b.length++
	}
}

// awaitNotes extends the stream until each broker has a state note. A fixed amount is not enough, because a new
// segment discards the note.
func (b *bulkStream) awaitNotes() {
	if b == nil {
		return
	}
	for _, broker := range b.r.Brokers() {
		await.Poll{Every: time.Second}.True(b.r.t, "the state note of "+broker, func() bool {
			_, err := os.Stat(filepath.Join(b.r.ShardDir(broker, b.log, 0), "state"))
			if err != nil {
				b.extend(bulkSegment / 8)
			}
			return err == nil
		})
	}
}

// holds checks that the stream has exactly the records that were published.
func (b *bulkStream) holds() {
	if b == nil {
		return
	}
	t := b.r.t
	t.Helper()
	read := 0
	_, err := workload.ReadAll(within(t), b.r.Connect(), b.log.Name, func(rec *client.Record) {
		if !bytes.Equal(rec.Value, bulkRecord(read).Value) {
			t.Errorf("record %d of %s begins with %.8q", read, b.log.Name, rec.Value)
		}
		read++
	})
	must(t, err)
	if read != b.length {
		t.Errorf("%s has %d records, want %d", b.log.Name, read, b.length)
	}
}
