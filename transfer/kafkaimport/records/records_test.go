// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

func record(offset int64, key string) Record {
	return Record{offset, 1000 - offset, append(kbin.AppendVarintBytes(kbin.AppendVarintString(nil, key), nil), 0), false}
}

// encoded returns a batch of a producer with the given attributes.
func encoded(producer int64, attributes int16, all ...Record) []byte {
	var b kmsg.RecordBatch
	b.ReadFrom(Encode(all, false))
	b.ProducerID, b.Attributes, b.PartitionLeaderEpoch = producer, attributes, 7
	out := b.AppendTo(nil)
	binary.BigEndian.PutUint32(out[checksumAt:], crc32.Checksum(out[attributesAt:], castagnoli))
	return out
}

func marker(producer, offset int64, kind string) []byte {
	return encoded(producer, transactional|controlBatch, record(offset, "\x00\x00\x00"+kind))
}

const abort, commit = "\x00", "\x01"

func offsets(t *testing.T, data []byte, from int64, aborted ...Aborted) string {
	t.Helper()
	whole, next := Whole(data, from)
	var all []int64
	end := from
	for d := NewDecoder(whole, from, aborted); d.More(); {
		run, err := d.Read(1) // the state of transactions must outlast a run
		if err != nil {
			return fmt.Sprint(all, run.Next, " ", err)
		}
		for _, r := range run.Records {
			all = append(all, r.Offset)
		}
		end = run.Next
	}
	if end != next {
		t.Errorf("the runs end at %d, and the next fetch is at %d", end, next)
	}
	return fmt.Sprint(all, end)
}

func TestOnlyCommittedRecordsAreRead(t *testing.T) {
	data := slices.Concat(
		encoded(1, transactional, record(0, "committed"), record(1, "committed")), marker(1, 2, commit),
		encoded(1, transactional, record(3, "aborted")), encoded(2, transactional, record(4, "committed")), encoded(1, 0, record(5, "plain")),
		marker(2, 6, commit), encoded(1, transactional, record(7, "aborted")), marker(1, 8, abort),
		encoded(1, transactional, record(9, "committed")), marker(1, 10, commit), encoded(1, transactional, record(11, "aborted")), marker(1, 12, abort),
	)
	aborted := []Aborted{{ProducerID: 1, FirstOffset: 11}, {ProducerID: 1, FirstOffset: 3}} // as Redpanda may order them
	for _, c := range []struct {
		data []byte
		from int64
		want string
	}{
		{data, 0, "[0 1 4 5 9] 13"},
		{data, 1, "[1 4 5 9] 13"},
		{data[:len(data)-1], 0, "[0 1 4 5 9] 12"},
		{data[:20], 0, "[] 0"},
	} {
		if got := offsets(t, c.data, c.from, aborted...); got != c.want {
			t.Errorf("%d bytes from %d: got %s, want %s", len(c.data), c.from, got, c.want)
		}
	}
}

func TestDamagedBatchIsNotPassed(t *testing.T) {
	data := slices.Concat(encoded(-1, 0, record(0, "a")), encoded(-1, 0, record(1, "b")))
	data[len(data)-3] ^= 1
	if got, want := offsets(t, data, 0), "[0] 1 the batch that ends at offset 1 is damaged: its checksum is wrong"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEncodedBatchKeepsOffsetsAndTimestamps(t *testing.T) {
	all := []Record{record(5, "a"), record(9, string(bytes.Repeat([]byte("b"), 500))), record(5+math.MaxInt32, "c"), record(6+math.MaxInt32, "d")}
	all[0].Timestamp, all[2].Timestamp = -1, 1_700_000_000_000_000
	if n := Fit(all, 1<<20); n != 3 || Fit(all, 1) != 1 {
		t.Fatalf("%d records fit, and %d in one byte", n, Fit(all, 1))
	}
	for _, compress := range []bool{false, true} {
		data := Encode(all[:3], compress)
		run, err := NewDecoder(data, 0, nil).Read(1)
		if err != nil || !slices.EqualFunc(run.Records, all[:3], Record.Equal) || run.Compressed != compress {
			t.Errorf("read back %+v, %v", run, err)
		}
		read, next := kgo.ProcessFetchPartition(kgo.ProcessFetchPartitionOpts{}, &kmsg.FetchResponseTopicPartition{RecordBatches: data}, decompressor, nil)
		if read.Err != nil || len(read.Records) != 3 || read.Records[1].Offset != 9 || read.Records[1].Timestamp.UnixMilli() != 991 || next != all[3].Offset {
			t.Errorf("franz-go read %+v up to %d", read, next)
		}
	}
}

func TestAppendTimeReplacesTimestamps(t *testing.T) {
	run, err := NewDecoder(encoded(-1, logAppendTime, record(0, "a"), record(1, "b")), 0, nil).Read(1)
	if err != nil || run.Records[1].Timestamp != 1000 || run.Epoch != 7 {
		t.Errorf("got %+v, %v", run, err)
	}
}

func TestOldMessageFormats(t *testing.T) {
	seal := func(m []byte) []byte {
		binary.BigEndian.PutUint32(m[lengthAt:], uint32(len(m)-lengthEnd))
		binary.BigEndian.PutUint32(m[lengthEnd:], crc32.ChecksumIEEE(m[magicAt:]))
		return m
	}
	data := slices.Concat(
		seal((&kmsg.MessageV0{Offset: 3, Key: []byte("a")}).AppendTo(nil)),
		seal((&kmsg.MessageV1{Offset: 5, Magic: 1, Timestamp: 995, Key: []byte("b")}).AppendTo(nil)),
	)
	want := []Record{record(3, "a"), record(5, "b")}
	want[0].Timestamp = -1
	if run, err := NewDecoder(data, 0, nil).Read(1000); err != nil || !slices.EqualFunc(run.Records, want, Record.Equal) || run.Next != 6 {
		t.Errorf("got %+v, %v", run, err)
	}
}
