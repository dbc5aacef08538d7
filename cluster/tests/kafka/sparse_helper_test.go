// SPDX-License-Identifier: Apache-2.0

package kafka

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/wire/control"
)

const (
	importedFrom   = "cluster/topic"
	importing      = control.KafkaImportSource + "=" + importedFrom
	importTagKey   = 19783
	importedMillis = 1_500_000_000_000 // the timestamp of offset 0; each offset adds one
)

// createImported creates the topic "t" for an import. configs holds further names and values in turn.
func (s *server) createImported(partitions int32, configs ...string) {
	s.tb.Helper()
	s.createTopic("t", partitions, append(configs, control.KafkaImportSource, importedFrom)...)
}

// sparseBatch returns a batch with a record at each offset. fill may change the record, whose value is its offset.
func sparseBatch(fill func(offset int64, r *kmsg.Record), offsets ...int64) []byte {
	if len(offsets) == 0 {
		return nil
	}
	base := offsets[0]
	b := kmsg.RecordBatch{FirstOffset: base, Magic: 2, FirstTimestamp: importedMillis + base, ProducerID: -1, NumRecords: int32(len(offsets))}
	for _, offset := range offsets {
		r := kmsg.Record{OffsetDelta: int32(offset - base), TimestampDelta64: offset - base, Value: fmt.Append(nil, offset)}
		if fill != nil {
			fill(offset, &r)
		}
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		b.Records = r.AppendTo(b.Records)
	}
	return sealBatch(b)
}

func sealBatch(b kmsg.RecordBatch) []byte {
	b.Length = int32(49 + len(b.Records))
	data := b.AppendTo(nil)
	binary.BigEndian.PutUint32(data[17:], crc32.Checksum(data[21:], crc32.MakeTable(crc32.Castagnoli)))
	return data
}

// markedOffsets returns the offsets of the records from one offset to before another, if every eleventh is a marker.
func markedOffsets(from, to int64) (offsets []int64) {
	for offset := from; offset < to; offset++ {
		if offset%11 != 10 {
			offsets = append(offsets, offset)
		}
	}
	return offsets
}

// importTag encodes the tag independently of the listener.
func importTag(expected, next int64, source string) []byte {
	return append(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(expected)), uint64(next)), source...)
}

func taggedRequest(tag, data []byte) *kmsg.ProduceRequest {
	r := produceRequest("t", data)
	r.Topics[0].Partitions[0].UnknownTags.Set(importTagKey, tag)
	return r
}

func importRequest(expected, next int64, data []byte) *kmsg.ProduceRequest {
	return taggedRequest(importTag(expected, next, importedFrom), data)
}

func (c *socket) sendProduce(r *kmsg.ProduceRequest) kmsg.ProduceResponseTopicPartition {
	c.tb.Helper()
	return c.call(9, r).(*kmsg.ProduceResponse).Topics[0].Partitions[0]
}

// importBatch fills partition 0 of topic "t" from expected to before next.
func (c *socket) importBatch(expected, next int64, data []byte) {
	c.tb.Helper()
	if got := c.sendProduce(importRequest(expected, next, data)); got.ErrorCode != 0 || got.BaseOffset != expected {
		c.tb.Fatalf("import %d to %d: offset %d, %v: %s", expected, next, got.BaseOffset, kerr.ErrorForCode(got.ErrorCode), messageOf(got))
	}
}

func (c *socket) importAt(expected, next int64, offsets ...int64) {
	c.tb.Helper()
	c.importBatch(expected, next, sparseBatch(nil, offsets...))
}

func messageOf(p kmsg.ProduceResponseTopicPartition) string {
	if p.ErrorMessage == nil {
		return ""
	}
	return *p.ErrorMessage
}

// fetchUntil reads partition 0 of topic "t" as franz-go does, until its position is end. It
// alternates between the isolation levels.
func (c *socket) fetchUntil(from, end int64) (all []*kgo.Record) {
	c.tb.Helper()
	for from < end {
		r := fetchRequest("t", from, patience/2)
		r.IsolationLevel = int8(from % 2)
		p := c.call(12, r).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		opts := kgo.ProcessFetchPartitionOpts{Offset: from, IsolationLevel: kgo.ReadCommitted()}
		got, next := kgo.ProcessFetchPartition(opts, &p, decompressor{kgo.DefaultDecompressor()}, nil)
		if got.Err != nil || next <= from || next > end || p.HighWatermark != end || p.LastStableOffset != end {
			c.tb.Fatalf("a fetch at %d moves to %d, with the ends %d and %d, want %d: %v", from, next, p.HighWatermark, p.LastStableOffset, end, got.Err)
		}
		all, from = append(all, got.Records...), next
	}
	return all
}

// expectImported requires exactly those of the offsets that are at least from, with the contents of [sparseBatch].
func expectImported(tb testing.TB, got []*kgo.Record, from int64, offsets []int64) {
	tb.Helper()
	first, _ := slices.BinarySearch(offsets, from)
	want := offsets[first:]
	if len(got) != len(want) {
		tb.Fatalf("from offset %d: got %d records, want %d", from, len(got), len(want))
	}
	for i, r := range got {
		if r.Offset != want[i] || string(r.Value) != fmt.Sprint(want[i]) || r.Timestamp.UnixMilli() != importedMillis+want[i] {
			tb.Fatalf("from offset %d: got %q at offset %d and time %d, want offset %d", from, r.Value, r.Offset, r.Timestamp.UnixMilli(), want[i])
		}
	}
}

// expectPartition requires that partition 0 of topic "t" has exactly the offsets, and ends at end.
func (c *socket) expectPartition(end int64, offsets ...int64) {
	c.tb.Helper()
	if got := c.listOffset("t", -1); got != end {
		c.tb.Fatalf("the partition ends at %d, want %d", got, end)
	}
	got := c.fetchUntil(0, end)
	expectImported(c.tb, got, 0, offsets)
}

func (c *socket) finishImport() {
	c.tb.Helper()
	expectCode(c.tb, "delete the config", c.edit("t", kmsg.IncrementalAlterConfigOpDelete, importing), nil)
}
