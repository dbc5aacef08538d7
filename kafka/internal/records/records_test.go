// SPDX-License-Identifier: Apache-2.0

package records

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"hash/crc32"
	"io"
	"math"
	"reflect"
	"runtime"
	"slices"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

const firstMillis = 1_700_000_000_000

// encoding compresses as some Kafka client does.
type encoding struct {
	name      string
	attribute codec.Codec
	compress  func([]byte) []byte
}

func streamed[W io.WriteCloser](open func(io.Writer) W) func([]byte) []byte {
	return func(b []byte) []byte {
		var out bytes.Buffer
		w := open(&out)
		_, _ = w.Write(b)
		_ = w.Close()
		return out.Bytes()
	}
}

func codecs() []encoding {
	return []encoding{
		{"none", codec.None, bytes.Clone},
		{"gzip", codec.Gzip, streamed(gzip.NewWriter)},
		{"lz4", codec.LZ4, streamed(lz4.NewWriter)},
		{"zstd", codec.Zstd, streamed(func(w io.Writer) *zstd.Encoder {
			e, _ := zstd.NewWriter(w, zstd.WithEncoderConcurrency(1))
			return e
		})},
		{"snappy", codec.Snappy, func(b []byte) []byte { return snappy.Encode(nil, b) }},
		{"xerial", codec.Snappy, func(b []byte) []byte {
			out := []byte(xerialMagic + xerialVersions)
			for part := range slices.Chunk(b, 32<<10) {
				block := snappy.Encode(nil, part)
				out = append(be.AppendUint32(out, uint32(len(block))), block...)
			}
			return out
		}},
	}
}

// encode returns records as kmsg encodes them, which is independent of this package.
func encode(records ...kmsg.Record) (plain []byte) {
	for i, r := range records {
		r.OffsetDelta = int32(i)
		r.Length = int32(len(r.AppendTo(nil)) - 1)
		plain = r.AppendTo(plain)
	}
	return plain
}

func wrap(attributes codec.Codec, count int32, body []byte) []byte {
	b := (&kmsg.RecordBatch{
		Length: int32(headerSize - posLeaderEpoch + len(body)), Magic: magic, Attributes: int16(attributes), FirstTimestamp: firstMillis,
		ProducerID: -1, NumRecords: count, Records: body,
	}).AppendTo(nil)
	be.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], castagnoli))
	return b
}

func transcode(t *Transcoder, data []byte) (batch.Batch, *errcode.Error) {
	p, refusal := Check(data)
	if refusal != nil {
		return nil, refusal
	}
	b, _, refusal := t.Transcode(nil, p, Target{Producer: 1, Sequence: 1, Now: 7000})
	return b, refusal
}

func sample() []kmsg.Record {
	return []kmsg.Record{
		{Key: []byte("k"), Value: bytes.Repeat([]byte("v"), 70_000)},
		{Key: nil, Value: nil, TimestampDelta64: -5},
		{Key: []byte{}, Value: []byte{}, TimestampDelta64: 1 << 33},
		{Headers: []kmsg.Header{{Key: "b", Value: []byte("1")}, {Key: "", Value: []byte{}}, {Key: "b", Value: []byte("2")}}},
	}
}

func TestRecordsSurviveBothConversions(t *testing.T) {
	plain := encode(sample()...)
	for _, c := range codecs() {
		b, refusal := transcode(NewTranscoder(batch.Limits{}), wrap(c.attribute, 4, c.compress(plain)))
		if refusal != nil {
			t.Fatalf("%s: %v", c.name, refusal)
		}
		if _, err := batch.CheckProduced(b, batch.Limits{}); err != nil || b.Compressed() != (c.attribute != codec.None) {
			t.Errorf("%s: compressed %v, %v", c.name, b.Compressed(), err)
		}
		b.Assign(batch.Assigned{BaseOffset: 40})
		out, next, err := Append(nil, b.Records(), 0)
		var got kmsg.RecordBatch
		if err != nil || next != 44 || got.ReadFrom(out) != nil {
			t.Fatalf("%s: next %d, %v", c.name, next, err)
		}
		want := kmsg.RecordBatch{
			FirstOffset: 40, Length: int32(len(out) - 12), PartitionLeaderEpoch: -1, Magic: 2, LastOffsetDelta: 3,
			CRC: int32(crc32.Checksum(out[21:], castagnoli)), FirstTimestamp: firstMillis, MaxTimestamp: firstMillis + 1<<33,
			ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 4, Records: plain,
		}
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: the fetched batch differs from the produced one", c.name)
		}
		if out, _, _ := Append(nil, b.Records(), 43); got.ReadFrom(out) != nil || got.FirstOffset != 43 || got.NumRecords != 1 {
			t.Errorf("%s: from the last offset: %d records at %d", c.name, got.NumRecords, got.FirstOffset)
		}
	}
}

func TestCompressShrinksEachBatchThatItCan(t *testing.T) {
	noise := make([]byte, 1000)
	_, _ = rand.Read(noise)
	var plain [][]byte
	for _, value := range [][]byte{bytes.Repeat([]byte("ab"), 100_000), noise, make([]byte, 100), make([]byte, 1000)} {
		plain = append(plain, wrap(codec.None, 1, encode(kmsg.Record{Value: value})))
	}
	var c Compressor
	for _, with := range []codec.Codec{codec.Gzip, codec.Snappy, codec.LZ4, codec.Zstd} {
		rest := c.Compress(slices.Concat(plain...), with, 0)
		for i, want := range []codec.Codec{with, codec.None, codec.None, with} {
			size := posLeaderEpoch + be.Uint32(rest[posLength:])
			p, refusal := Check(rest[:size])
			if refusal != nil {
				t.Fatalf("%v, batch %d: %v", with, i, refusal)
			}
			got, refusal := new(decompressor).decompress(p.codec(), p[headerSize:])
			if refusal != nil || p.codec() != want || !bytes.Equal(got, plain[i][headerSize:]) {
				t.Errorf("%v, batch %d: %d bytes with %v: %v", with, i, len(got), p.codec(), refusal)
			}
			rest = rest[size:]
		}
		if len(rest) > 0 {
			t.Errorf("%v: %d bytes follow the batches", with, len(rest))
		}
	}
}

func TestInvalidBatchesAreRefused(t *testing.T) {
	one := func(r kmsg.Record) []byte { return wrap(0, 1, encode(r)) }
	changed := func(at int, v byte) []byte {
		b := one(kmsg.Record{})
		b[at] = v
		return b
	}
	half := kmsg.Record{Value: make([]byte, batch.MaxBatch/2)}
	for name, c := range map[string]struct {
		data []byte
		want int16
	}{
		"null":             {nil, errcode.InvalidRecord},
		"old format":       {changed(posMagic, 1), errcode.UnsupportedForMessageFormat},
		"checksum":         {changed(posFirstTimestamp, 9), errcode.CorruptMessage},
		"two batches":      {append(one(kmsg.Record{}), one(kmsg.Record{})...), errcode.InvalidRecord},
		"transactional":    {wrap(attrTransactional, 1, encode(kmsg.Record{})), errcode.InvalidRecord},
		"unknown codec":    {wrap(5, 1, encode(kmsg.Record{})), errcode.UnsupportedCompressionType},
		"no records":       {wrap(0, 0, nil), errcode.InvalidRecord},
		"count too high":   {wrap(0, 2, encode(kmsg.Record{})), errcode.InvalidRecord},
		"count too low":    {wrap(0, 1, encode(kmsg.Record{}, kmsg.Record{})), errcode.InvalidRecord},
		"count limit":      {wrap(0, math.MaxInt32, nil), errcode.MessageTooLarge},
		"size limit":       {wrap(0, 2, encode(half, half)), errcode.MessageTooLarge},
		"too many headers": {one(kmsg.Record{Headers: make([]kmsg.Header, math.MaxUint16)}), errcode.InvalidRecord},
		"null header name": {wrap(0, 1, []byte{16, 0, 0, 0, 1, 1, 2, 1, 0}), errcode.InvalidRecord},
	} {
		if _, refusal := transcode(NewTranscoder(batch.Limits{}), c.data); refusal == nil || refusal.Code != c.want {
			t.Errorf("%s: got %v, want code %d", name, refusal, c.want)
		}
	}
}

func TestMissingTimestampIsNowForNativeReaders(t *testing.T) {
	b, refusal := transcode(NewTranscoder(batch.Limits{}), wrap(0, 1, encode(kmsg.Record{TimestampDelta64: -firstMillis - 1})))
	if refusal != nil || b.FirstTimestamp() != 7000 {
		t.Errorf("got %v", refusal)
	}
}

func TestCompressionBombsAreRefusedWithinBound(t *testing.T) {
	zeros := make([]byte, 64<<20)
	for _, c := range codecs()[1:] {
		data := wrap(c.attribute, 1, c.compress(zeros))
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, refusal := transcode(NewTranscoder(batch.Limits{}), data)
		runtime.ReadMemStats(&after)
		if refusal == nil || refusal.Code != errcode.MessageTooLarge {
			t.Errorf("%s: %v", c.name, refusal)
		}
		if total := after.TotalAlloc - before.TotalAlloc; total > uint64(Produced(data).WorkingMemory()) {
			t.Errorf("%s: allocated %d MiB", c.name, total>>20)
		}
	}
}

func TestConversionsDoNotAllocatePerRecord(t *testing.T) {
	const n = 5000
	data := wrap(0, n, encode(slices.Repeat([]kmsg.Record{{Key: []byte("k"), Headers: []kmsg.Header{{Key: "trace"}}}}, n)...))
	tc := NewTranscoder(batch.Limits{})
	var out []byte
	if allocs := testing.AllocsPerRun(5, func() {
		b, _ := transcode(tc, data)
		out, _, _ = Append(out[:0], b.Records(), 0)
	}); allocs > n/50 {
		t.Errorf("%v allocations for %d records", allocs, n)
	}
}

func FuzzTranscode(f *testing.F) {
	for _, c := range codecs() {
		f.Add(int16(c.attribute), int32(3), c.compress(encode(sample()[1:]...)))
		f.Add(int16(c.attribute), int32(3), c.compress(encode(compressible()...)))
	}
	f.Add(int16(0), int32(1), binary.AppendVarint(nil, math.MinInt64))
	tc := NewTranscoder(batch.Limits{})
	f.Fuzz(func(t *testing.T, attributes int16, count int32, body []byte) {
		_, _ = Check(body)
		b, refusal := transcode(tc, wrap(codec.Codec(attributes), count, body))
		if refusal != nil {
			return
		}
		if _, err := batch.CheckProduced(b, batch.Limits{}.Widened()); err != nil {
			t.Fatalf("the broker would refuse the batch: %v", err)
		}
		out, next, err := Append(nil, b.Records(), 0)
		if err != nil || next != uint64(count) {
			t.Fatalf("fetched %d of %d records: %v", next, count, err)
		}
		if _, refusal := transcode(tc, out); refusal != nil {
			t.Fatalf("the fetched batch cannot be produced again: %v", refusal)
		}
		hasOriginal(t, tc, wrap(codec.Codec(attributes), count, body), Target{})
		// Few changes of compressed bytes leave them valid, so the body also stands for the records.
		hasOriginal(t, tc, wrap(codec.Snappy, count, snappy.Encode(nil, body)), Target{})
	})
}
