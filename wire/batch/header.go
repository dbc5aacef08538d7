// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"encoding/binary"
	"hash/crc32"
)

// HeaderSize is the size of the fixed header: the assigned part and the produced part.
const HeaderSize = assignedSize + 48

// Version is the format version this release writes, and the only one it reads.
const Version = 1

const (
	assignedSize = 48
	magic        = 0x3142474d // "MGB1"

	// Byte positions. Each part starts with a checksum that covers the rest of it.
	posAssignedCRC   = 0
	posMagic         = 4
	posSequence      = 8
	posBaseOffset    = 16
	posGeneration    = 24
	posAppendTime    = 32
	posFlushed       = 40
	posOrigin        = 47
	posProducedCRC   = 48
	posSize          = 52
	posVersion       = 56
	posReserved      = 57
	posAttributes    = 58
	posCount         = 60
	posProducerID    = 64
	posProducerSeq   = 72
	posFirstTime     = 80
	posPlainSize     = 88
	posMetaSize      = 92
	minRecordMeta    = 2                 // flags and timestamp delta of a tombstone
	minRelocatedMeta = 3 + minRecordMeta // original offset, generation and append time
	minExpiredMeta   = 1 + minRecordMeta // a key
	minControlEntry  = 2                 // type and length
	compressionMask  = Attr(3)
	producerMaySet   = compressionMask | AttrScheduled | AttrDedup | AttrSettlement | AttrIDs
	knownAttributes  = producerMaySet | AttrControl | AttrCheckpoint | AttrCheckpointStart | AttrCarried | AttrExpired | AttrOrigins | AttrSkip | AttrLosers
	maxFlushed       = 1<<56 - 1
	compressionNone  = Attr(None)
	compressionZstd  = Attr(Zstd)
)

// Attr are the attribute bits of a batch; the two lowest name the compression of the body.
type Attr uint16

// Attribute bits.
const (
	AttrControl         Attr = 1 << 2
	AttrCheckpoint      Attr = 1 << 3
	AttrCheckpointStart Attr = 1 << 4
	AttrCarried         Attr = 1 << 5  // records relocated by compaction, see Carried
	AttrSettlement      Attr = 1 << 6  // storing the batch settles messages of a group, see Settlement
	AttrScheduled       Attr = 1 << 7  // a record has a delay, a time to live or a priority
	AttrDedup           Attr = 1 << 8  // the one record has a dedup id, see DedupID
	AttrExpired         Attr = 1 << 9  // a leader's tombstones of keys whose time to live ended
	AttrOrigins         Attr = 1 << 10 // each record of a carried batch states its Origin
	AttrSkip            Attr = 1 << 11 // a control batch that takes offsets, see BuildSkip
	AttrIDs             Attr = 1 << 12 // one or more of several records have a dedup id, see DedupIDs
	AttrLosers          Attr = 1 << 13 // the leader has removed some of the producer's records, see Fates
)

// Compression is the codec of a batch's body, which holds the values and headers. Keys, tombstone
// flags and schedules are never compressed.
type Compression uint8

// The compressions of format version 1.
const (
	None Compression = 0
	Zstd Compression = 1
)

// Batch is a view over the bytes of one batch. Accessors assume that CheckStored, CheckProduced or Build
// returned it; on other bytes they may panic.
type Batch []byte

// Assigned holds the header fields that the leader sets when it appends a batch.
type Assigned struct {
	Sequence   uint64
	BaseOffset uint64
	Generation uint64
	AppendTime int64  // Unix microseconds, never below the previous batch's
	Flushed    uint64 // below 2^56
	Origin     Origin // OriginUnknown for a control or carried batch
}

// Sequence returns the batch's position in its shard, counted in batches.
func (b Batch) Sequence() uint64 { return le.Uint64(b[posSequence:]) }

// BaseOffset returns the offset of the first record. For a control or carried batch, it returns the
// log's next offset.
func (b Batch) BaseOffset() uint64 { return le.Uint64(b[posBaseOffset:]) }

// Generation returns the generation of the leader that appended the batch.
func (b Batch) Generation() uint64 { return le.Uint64(b[posGeneration:]) }

// AppendTime is when the leader appended the batch, in Unix microseconds.
func (b Batch) AppendTime() int64 { return int64(le.Uint64(b[posAppendTime:])) }

// Flushed returns the log length that the writer knew to be flushed when it wrote the batch.
func (b Batch) Flushed() uint64 { return le.Uint64(b[posFlushed:]) & maxFlushed }

// Size returns the size of the whole batch in bytes.
func (b Batch) Size() int { return int(le.Uint32(b[posSize:])) }

// Attributes are the attribute bits.
func (b Batch) Attributes() Attr { return Attr(le.Uint16(b[posAttributes:])) }

// Count is the number of records, or of entries of a control batch.
func (b Batch) Count() int { return int(le.Uint32(b[posCount:])) }

// ProducerID returns the producer's id, or 0 if the batch has no producer.
func (b Batch) ProducerID() uint64 { return le.Uint64(b[posProducerID:]) }

// ProducerSequence counts the batches of one producer from 1; 0 without a producer.
func (b Batch) ProducerSequence() uint64 { return le.Uint64(b[posProducerSeq:]) }

// FirstTimestamp returns the first record's timestamp, as set by the producer, in Unix
// microseconds. It is meaningless for a control batch.
func (b Batch) FirstTimestamp() int64 { return int64(le.Uint64(b[posFirstTime:])) }

// PlainSize is the size of the body when it is not compressed.
func (b Batch) PlainSize() int { return int(le.Uint32(b[posPlainSize:])) }

// NextOffset returns the offset after the last record, or after a skip. For any other batch it returns
// BaseOffset.
func (b Batch) NextOffset() uint64 {
	switch {
	case b.HasOffsets():
		return b.BaseOffset() + uint64(b.Count())
	case b.IsSkip():
		return b.BaseOffset() + b.skipLength()
	}
	return b.BaseOffset()
}

// HasOffsets reports whether the batch's records take the offsets from BaseOffset on. Clients see
// only such batches. A control batch has no records, and a carried batch's records keep their
// original offsets. A skip moves the offset although it has none; see [Batch.TakesOffsets].
func (b Batch) HasOffsets() bool { return b.Attributes()&(AttrControl|AttrCarried) == 0 }

// IsControl reports whether the batch holds entries instead of records. It never goes to clients.
func (b Batch) IsControl() bool { return b.Attributes()&AttrControl != 0 }

// IsCarried reports whether the batch holds records relocated by compaction; see [Carried]. Such a
// batch is never sent to clients.
func (b Batch) IsCarried() bool { return b.Attributes()&AttrCarried != 0 }

// IsExpired reports whether the records are the leader's tombstones of keys whose time to live ended.
func (b Batch) IsExpired() bool { return b.Attributes()&AttrExpired != 0 }

// IsCheckpoint reports whether the control batch is part of a checkpoint.
func (b Batch) IsCheckpoint() bool { return b.Attributes()&AttrCheckpoint != 0 }

// IsCheckpointStart reports whether the batch is the first of a checkpoint, and so of a segment.
func (b Batch) IsCheckpointStart() bool { return b.Attributes()&AttrCheckpointStart != 0 }

// Compressed reports whether the body must be decompressed to read values and headers.
func (b Batch) Compressed() bool { return b.Attributes()&compressionMask != compressionNone }

// Scheduled reports whether any record has a delay, a TTL or a priority. If not, callers that look
// for those can skip the metas.
func (b Batch) Scheduled() bool { return b.Attributes()&AttrScheduled != 0 }

// Position returns the position of a log that ends with this batch.
func (b Batch) Position() Position {
	return Position{Generation: b.Generation(), Length: b.Sequence() + 1}
}

// Produced returns the part of the batch that the producer wrote. That part never changes, so equal
// bytes identify the same batch. The result aliases b.
func (b Batch) Produced() []byte { return b[posProducedCRC:b.Size()] }

// Assign writes the leader's fields in place. The produced part and its checksum are unchanged.
func (b Batch) Assign(a Assigned) {
	le.PutUint32(b[posMagic:], magic)
	le.PutUint64(b[posSequence:], a.Sequence)
	le.PutUint64(b[posBaseOffset:], a.BaseOffset)
	le.PutUint64(b[posGeneration:], a.Generation)
	le.PutUint64(b[posAppendTime:], uint64(a.AppendTime))
	le.PutUint64(b[posFlushed:], a.Flushed)
	b[posOrigin] = byte(a.Origin)
	le.PutUint32(b[posAssignedCRC:], checksum(b[posMagic:assignedSize]))
}

func (b Batch) metaSize() int { return int(le.Uint32(b[posMetaSize:])) }

func (b Batch) meta() []byte { return b[HeaderSize : HeaderSize+b.metaSize()] }

func (b Batch) body() []byte { return b[HeaderSize+b.metaSize() : b.Size()] }

// seal writes the produced part of the header. The meta and body must already be in place.
func (b Batch) seal(p produced) {
	le.PutUint32(b[posSize:], uint32(len(b)))
	b[posVersion] = Version
	le.PutUint16(b[posAttributes:], uint16(p.attributes))
	le.PutUint32(b[posCount:], uint32(p.count))
	le.PutUint64(b[posProducerID:], p.producerID)
	le.PutUint64(b[posProducerSeq:], p.producerSeq)
	le.PutUint64(b[posFirstTime:], uint64(p.firstTime))
	le.PutUint32(b[posPlainSize:], uint32(p.plainSize))
	le.PutUint32(b[posMetaSize:], uint32(p.metaSize))
	le.PutUint32(b[posProducedCRC:], checksum(b[posSize:]))
}

type produced struct {
	attributes  Attr
	count       int
	producerID  uint64
	producerSeq uint64
	firstTime   int64
	plainSize   int
	metaSize    int
}

var (
	le         = binary.LittleEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

func checksum(p []byte) uint32 { return crc32.Checksum(p, castagnoli) }
