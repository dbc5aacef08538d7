// SPDX-License-Identifier: Apache-2.0

// Package records reads the committed records of a Fetch response, and writes them as batches that keep
// their offsets. It does no I/O.
//
// This package is not an API: it changes freely between releases.
package records

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/importapi"
	"margay.dev/wire/batch"
)

// Record is a record without what depends on its batch.
type Record struct {
	Offset    int64
	Timestamp int64  // Unix milliseconds, or -1
	Body      []byte // the key, the value and the headers, as message format 2 encodes them
	Appended  bool   // the timestamp's type is LogAppendTime
}

// Equal reports whether two records are the same, apart from the timestamp's type. In a topic with
// LogAppendTime, Margay reports that type for any recent timestamp.
func (r Record) Equal(other Record) bool {
	return r.Offset == other.Offset && r.Timestamp == other.Timestamp && bytes.Equal(r.Body, other.Body)
}

// Key returns the record's key, and whether its value is null.
func (r Record) Key() (key []byte, tombstone bool) {
	in := kbin.Reader{Src: r.Body}
	key = in.VarintBytes()
	return key, in.Varint() < 0
}

// HasKey reports whether the record's key is not null.
func (r Record) HasKey() bool {
	in := kbin.Reader{Src: r.Body}
	return in.Varint() >= 0
}

func (r Record) attributes() byte {
	if r.Appended {
		return importapi.AttrAppendTime
	}
	return 0
}

// Size is an upper bound of the record's size in a batch, and about its size in memory.
func (r Record) Size() int { return len(r.Body) + 48 }

// The positions of fields in a batch. The first three are the same in all message formats.
const (
	lengthAt     = 8
	lengthEnd    = 12
	magicAt      = 16
	checksumAt   = 17
	attributesAt = 21 // the checksum covers everything from here on
	lastDeltaAt  = 23
	headerSize   = 61
)

// The bits of a batch's attributes.
const (
	codecBits     = 0x07
	logAppendTime = 0x08
	transactional = 0x10
	controlBatch  = 0x20
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	// Margay compresses a batch again if it arrives compressed, so the cheapest codec is enough.
	compressor, _ = kgo.DefaultCompressor(kgo.SnappyCompression()) // it fails only for an unknown codec
)

// Fit returns how many of the first records fit in a batch of maxBytes. That is at least one, unless there
// are none.
func Fit(all []Record, maxBytes int) int {
	for i, r := range all {
		maxBytes -= r.Size()
		if i > 0 && (maxBytes < 0 || r.Offset-all[0].Offset > math.MaxInt32) {
			return i
		}
	}
	return len(all)
}

// Encode returns a batch of format 2 without a producer, or nil for no records. They must [Fit].
func Encode(all []Record, compress bool) []byte {
	if len(all) == 0 {
		return nil
	}
	first := all[0]
	header := kmsg.RecordBatch{
		FirstOffset: first.Offset, LastOffsetDelta: int32(all[len(all)-1].Offset - first.Offset), NumRecords: int32(len(all)),
		FirstTimestamp: first.Timestamp, MaxTimestamp: first.Timestamp,
		Magic: 2, PartitionLeaderEpoch: -1, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1,
	}
	size := headerSize
	for _, r := range all {
		size += len(r.Body) + 21 // the longest prefix
	}
	out := make([]byte, headerSize, size)
	for _, r := range all {
		header.MaxTimestamp = max(header.MaxTimestamp, r.Timestamp)
		later, further := r.Timestamp-first.Timestamp, int32(r.Offset-first.Offset)
		out = kbin.AppendVarint(out, int32(1+kbin.VarlongLen(later)+kbin.VarintLen(further)+len(r.Body)))
		out = append(out, r.attributes())
		out = kbin.AppendVarint(kbin.AppendVarlong(out, later), further)
		out = append(out, r.Body...)
	}
	if compress {
		packed, codec := compressor.Compress(new(bytes.Buffer), out[headerSize:])
		if codec > kgo.CodecNone {
			header.Attributes = int16(codec)
			out = append(make([]byte, headerSize, headerSize+len(packed)), packed...)
		}
	}
	header.Length = int32(len(out) - lengthEnd)
	// The header has no field of variable length, so it cannot be refused, and fills exactly the space that was left.
	header.AppendTo(out[:0])
	binary.BigEndian.PutUint32(out[checksumAt:], crc32.Checksum(out[attributesAt:], castagnoli))
	return out
}

// StoredSize estimates the bytes that one of Margay's replicas needs for records. It builds a native batch of each
// run of consecutive offsets, as the Kafka listener does, and adds a skip for each gap.
func StoredSize(all []Record, compress bool) (size int) {
	const skipSize = batch.HeaderSize
	builder := batch.NewBuilder(batch.Limits{}.Widened())
	endBatch := func() {
		compression := batch.None
		if compress && builder.Size() >= importapi.MinCompressedRun {
			compression = batch.Zstd
		}
		built, _ := builder.Build(0, 0, compression) // it fails only without records, and is then empty
		size += len(built)
		builder.Reset()
	}
	for i, r := range all {
		if i > 0 && r.Offset != all[i-1].Offset+1 {
			endBatch()
			size += skipSize
		}
		native := r.native()
		if builder.Add(native) != nil {
			endBatch()
			_ = builder.Add(native) // a record that fits no batch is not stored
		}
	}
	endBatch()
	return size
}

func (r Record) native() batch.Record {
	in := kbin.Reader{Src: r.Body}
	native := batch.Record{Key: in.VarintBytes(), Value: in.VarintBytes(), Timestamp: min(max(r.Timestamp, 0), 1<<42) * 1000}
	for count := in.Varint(); count > 0 && in.Ok(); count-- {
		native.Headers = append(native.Headers, batch.Header{Key: in.VarintString(), Value: in.VarintBytes()})
	}
	return native
}
