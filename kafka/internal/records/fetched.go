// SPDX-License-Identifier: Apache-2.0

package records

import (
	"encoding/binary"
	"hash/crc32"
	"math"
	"math/bits"

	"margay.dev/wire/batch"
)

// Source iterates over Margay records in offset order, like [batch.Reader] and [batch.SliceReader].
type Source interface {
	Next(*batch.Record) (bool, error)
	Offset() uint64
}

// Append appends the records of src from an offset on as uncompressed Kafka batches. It returns
// the offset after the last one. If there are none, or src fails, it returns dst and from.
func Append(dst []byte, src Source, from uint64) (out []byte, next uint64, err error) {
	var b OpenBatch
	out, next, err = b.Append(dst, src, from)
	b.Seal(out)
	return out, next, err
}

// OpenBatch is a Kafka batch at the end of a buffer, to which more records can be added. As in a compacted
// topic, their offsets may have gaps. Its zero value has no records.
type OpenBatch struct {
	header header
	record batch.Record // kept, because a source would otherwise allocate one for each call
}

// Seal completes the batch that ends out, if it has records. The next Append begins another.
func (b *OpenBatch) Seal(out []byte) {
	if b.header.count > 0 {
		b.header.seal(out)
	}
	*b = OpenBatch{}
}

// Append is like the function [Append], but continues the batch and leaves it open. Unless the batch has no
// records, dst must be the previous result.
func (b *OpenBatch) Append(dst []byte, src Source, from uint64) (out []byte, next uint64, err error) {
	r, h := &b.record, b.header
	out, next = dst, from
	for {
		ok, err := src.Next(r)
		if err != nil {
			return dst, from, err
		}
		if !ok {
			b.header = h
			return out, next, nil
		}
		offset := src.Offset()
		if offset < next {
			continue
		}
		millis, appended := restore(r)
		// A batch has one timestamp type, and with LogAppendTime one timestamp.
		otherTime := appended != h.appended || (appended && millis != h.firstTime)
		if h.count > 0 && (otherTime || offset-h.base > math.MaxInt32) {
			h.seal(out)
			h.count = 0
		}
		if h.count == 0 {
			h = header{at: len(out), base: offset, firstTime: millis, maxTime: millis, appended: appended}
			out = append(out, make([]byte, headerSize)...)
		}
		h.count, h.lastDelta, h.maxTime = h.count+1, uint32(offset-h.base), max(h.maxTime, millis)
		out, next = appendRecord(out, r, millis-h.firstTime, int64(h.lastDelta)), offset+1
	}
}

// AppendHole appends a batch without records that moves a consumer's position to next.
func AppendHole(dst []byte, next uint64) []byte {
	h := header{at: len(dst), base: next - 1, firstTime: -1, maxTime: -1}
	dst = append(dst, make([]byte, headerSize)...)
	h.seal(dst)
	return dst
}

// AppendMarker is like [AppendHole], but appends the control batch that ends a transaction in Kafka.
func AppendMarker(dst []byte, next uint64) []byte {
	h := header{at: len(dst), base: next - 1, count: 1, firstTime: -1, maxTime: -1}
	dst = append(dst, make([]byte, headerSize)...)
	be.PutUint16(dst[h.at+posAttributes:], attrTransactional|attrControl)
	commit := batch.Record{
		Key:   []byte{0, 0, 0, 1}, // version 0 and type 1
		Value: make([]byte, 6),    // version 0 and the coordinator's epoch
	}
	dst = appendRecord(dst, &commit, 0, 0)
	h.seal(dst)
	return dst
}

// header describes the batch that is being appended.
type header struct {
	at                 int // its position in the output
	base               uint64
	count, lastDelta   uint32
	firstTime, maxTime int64
	appended           bool // the timestamp type is LogAppendTime
}

// seal fills in the header of the batch that ends out.
func (h *header) seal(out []byte) {
	b := out[h.at:]
	be.PutUint64(b, h.base)
	be.PutUint32(b[posLength:], uint32(len(b)-posLeaderEpoch))
	be.PutUint32(b[posLeaderEpoch:], math.MaxUint32) // -1, like the producer's fields below
	b[posMagic] = magic
	if h.appended {
		be.PutUint16(b[posAttributes:], attrLogAppendTime)
	}
	be.PutUint32(b[posLastDelta:], h.lastDelta)
	be.PutUint64(b[posFirstTimestamp:], uint64(h.firstTime))
	be.PutUint64(b[posMaxTimestamp:], uint64(h.maxTime))
	be.PutUint64(b[posProducerID:], math.MaxUint64)
	be.PutUint16(b[posProducerEpoch:], math.MaxUint16)
	be.PutUint32(b[posBaseSequence:], math.MaxUint32)
	be.PutUint32(b[posCount:], h.count)
	be.PutUint32(b[posCRC:], crc32.Checksum(b[posAttributes:], castagnoli))
}

// recordSize returns the size of a Kafka record, without the length that precedes it.
func recordSize(r *batch.Record, timeDelta, offsetDelta int64) int {
	size := 1 + varintSize(timeDelta) + varintSize(offsetDelta) + fieldSize(len(r.Key)) + fieldSize(len(r.Value)) +
		varintSize(int64(len(r.Headers)))
	for i := range r.Headers {
		size += fieldSize(len(r.Headers[i].Key)) + fieldSize(len(r.Headers[i].Value))
	}
	return size
}

func appendRecord(dst []byte, r *batch.Record, timeDelta, offsetDelta int64) []byte {
	headers, size := r.Headers, recordSize(r, timeDelta, offsetDelta)
	dst = append(binary.AppendVarint(dst, int64(size)), 0)
	dst = binary.AppendVarint(binary.AppendVarint(dst, timeDelta), offsetDelta)
	dst = appendNullable(appendNullable(dst, r.Key), r.Value)
	dst = binary.AppendVarint(dst, int64(len(headers)))
	for i := range headers {
		dst = appendNullable(appendField(dst, headers[i].Key), headers[i].Value)
	}
	return dst
}

func varintSize(v int64) int { return (bits.Len64(uint64(v<<1^v>>63)|1) + 6) / 7 }

// fieldSize also holds for null, whose length of -1 takes one byte like a length of 0.
func fieldSize(n int) int { return varintSize(int64(n)) + n }

func appendField[T string | []byte](dst []byte, v T) []byte {
	return append(binary.AppendVarint(dst, int64(len(v))), v...)
}

func appendNullable(dst, v []byte) []byte {
	if v == nil {
		return binary.AppendVarint(dst, -1)
	}
	return appendField(dst, v)
}

// SetLeaderEpoch sets the leader epoch of complete Kafka batches. Their checksums do not cover it.
func SetLeaderEpoch(batches []byte, epoch int32) {
	for len(batches) > 0 {
		be.PutUint32(batches[posLeaderEpoch:], uint32(epoch))
		batches = batches[posLeaderEpoch+be.Uint32(batches[posLength:]):]
	}
}

// Listed is a [Source] of records that are already decoded.
type Listed struct {
	Records []batch.Record
	Offsets []uint64 // offsets of Records, ascending
	read    int
}

// Next implements [Source].
func (l *Listed) Next(r *batch.Record) (bool, error) {
	if l.read == len(l.Records) {
		return false, nil
	}
	*r = l.Records[l.read]
	l.read++
	return true, nil
}

// Offset implements [Source].
func (l *Listed) Offset() uint64 { return l.Offsets[l.read-1] }

// MaxSize returns at least the number of bytes that [Append] needs for a record, apart from a batch's header.
func MaxSize(r *batch.Record) int {
	const perRecord, perHeader = 32, 10 // for the lengths and deltas
	size := perRecord + len(r.Key) + len(r.Value)
	for i := range r.Headers {
		size += perHeader + len(r.Headers[i].Key) + len(r.Headers[i].Value)
	}
	return size
}
