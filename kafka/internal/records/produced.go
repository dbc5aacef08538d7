// SPDX-License-Identifier: Apache-2.0

// Package records converts between Kafka's record batches (message format 2) and Margay's batches.
// It allocates nothing per record, unless consecutive records have different header names.
package records

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"sync"

	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
)

// Positions in the header of a Kafka batch.
const (
	posLength         = 8
	posLeaderEpoch    = 12
	posMagic          = 16
	posCRC            = 17
	posAttributes     = 21
	posLastDelta      = 23
	posFirstTimestamp = 27
	posMaxTimestamp   = 35
	posProducerID     = 43
	posProducerEpoch  = 51
	posBaseSequence   = 53
	posCount          = 57
	headerSize        = 61

	magic = 2

	codecMask         = 7
	attrTransactional = 1 << 4
	attrControl       = 1 << 5
)

var (
	be         = binary.BigEndian
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
)

// Produced is a Kafka batch whose header and checksum [Check] has verified.
type Produced []byte

// Check verifies that data is exactly one batch of ordinary records. It does not read the records.
func Check(data []byte) (Produced, *errcode.Error) {
	switch {
	case len(data) > posMagic && data[posMagic] < magic:
		return nil, errcode.New(errcode.UnsupportedForMessageFormat, "message formats 0 and 1 are not supported: upgrade the client")
	case len(data) < headerSize || data[posMagic] != magic || int64(be.Uint32(data[posLength:])) != int64(len(data)-posLeaderEpoch):
		return nil, errcode.New(errcode.InvalidRecord, "a partition's records must be exactly one batch of message format 2")
	case be.Uint32(data[posCRC:]) != crc32.Checksum(data[posAttributes:], castagnoli):
		return nil, errcode.New(errcode.CorruptMessage, "the batch's checksum does not match")
	}
	switch p := Produced(data); {
	case p.attributes()&(attrTransactional|attrControl) != 0:
		return nil, errcode.New(errcode.InvalidRecord, "transactions are not supported")
	case p.Count() < 1:
		return nil, errcode.New(errcode.InvalidRecord, "the batch has no records")
	case p.ProducerID() >= 0 && p.BaseSequence() < 0:
		return nil, errcode.New(errcode.InvalidRecord, "the batch has a producer id but no sequence")
	default:
		return p, nil
	}
}

func (p Produced) attributes() uint16 { return be.Uint16(p[posAttributes:]) }

// ProducerID is negative unless the producer is idempotent.
func (p Produced) ProducerID() int64 { return int64(be.Uint64(p[posProducerID:])) }

// ProducerEpoch returns the epoch of an idempotent producer.
func (p Produced) ProducerEpoch() int16 { return int16(be.Uint16(p[posProducerEpoch:])) }

// BaseSequence returns the sequence number of the first record.
func (p Produced) BaseSequence() int32 { return int32(be.Uint32(p[posBaseSequence:])) }

// Count returns the number of records that the header declares.
func (p Produced) Count() int32 { return int32(be.Uint32(p[posCount:])) }

// WorkingMemory returns about the most bytes that [Transcoder.Transcode] needs for the batch.
func (p Produced) WorkingMemory() int64 {
	if p.attributes()&codecMask == codecNone {
		return 2 * int64(min(len(p), maxPlain))
	}
	return 3 * maxPlain
}

// Target describes the Margay batch to build.
type Target struct {
	Producer, Sequence uint64
	// Now replaces missing timestamps, in Unix microseconds.
	Now int64
	// CheckKey, if set, may refuse the key of any record.
	CheckKey func(key []byte) *errcode.Error
}

// Transcoder converts produced batches. It is safe for concurrent use.
type Transcoder struct {
	limits batch.Limits
	pool   sync.Pool // of *scratch
}

type scratch struct {
	decompressor
	builder *batch.Builder
	headers []batch.Header
}

// NewTranscoder returns a transcoder that enforces a broker's limits.
func NewTranscoder(limits batch.Limits) *Transcoder {
	t := &Transcoder{limits: limits.Effective()}
	t.pool.New = func() any { return &scratch{builder: batch.NewBuilder(limits)} }
	return t
}

// Transcode returns the records of p as one Margay batch, in buf if that is large enough. If p is
// compressed, the result is compressed with zstd.
func (t *Transcoder) Transcode(buf []byte, p Produced, to Target) (batch.Batch, *errcode.Error) {
	if int(p.Count()) > t.limits.Records {
		return nil, errcode.New(errcode.MessageTooLarge, "the batch has %d records, and the limit is %d", p.Count(), t.limits.Records)
	}
	s := t.pool.Get().(*scratch)
	defer t.pool.Put(s)
	defer s.builder.Reset()
	codec := p.attributes() & codecMask
	plain, refusal := s.decompress(codec, p[headerSize:])
	if refusal != nil {
		return nil, refusal
	}
	c := cursor.Cursor{Rest: plain}
	first := int64(be.Uint64(p[posFirstTimestamp:]))
	for i := range p.Count() {
		if refusal := t.add(s, c.Bytes(c.Varint()), first, &to); refusal != nil {
			return nil, errcode.New(refusal.Code, "record %d: %s", i, refusal.Message)
		}
	}
	if !c.Done() {
		return nil, errcode.New(errcode.InvalidRecord, "the batch has more than the %d records that it declares", p.Count())
	}
	compression := batch.Zstd
	if codec == codecNone {
		compression = batch.None
	}
	b, err := s.builder.BuildTo(buf, to.Producer, to.Sequence, compression)
	if err != nil {
		return nil, errcode.New(errcode.InvalidRecord, "%v", err)
	}
	return b, nil
}

// add decodes one record into the builder. first is the batch's base timestamp.
func (t *Transcoder) add(s *scratch, encoded []byte, first int64, to *Target) *errcode.Error {
	c := cursor.Cursor{Rest: encoded}
	c.Bytes(1) // attributes, of which none is defined
	millis := first + c.Varint()
	c.Varint() // the offset delta; the shard assigns consecutive offsets
	r := batch.Record{Key: c.Bytes(c.Varint()), Value: c.Bytes(c.Varint()), Timestamp: to.Now}
	count := c.Varint()
	if count > int64(t.limits.Headers) {
		return errcode.New(errcode.InvalidRecord, "%d headers exceed the limit of %d", count, t.limits.Headers)
	}
	headerBytes := len(c.Rest)
	for i := 0; i < int(count) && !c.Bad; i++ {
		if i == len(s.headers) {
			s.headers = append(s.headers, batch.Header{})
		}
		h := &s.headers[i]
		if name := c.Bytes(c.Varint()); h.Key != string(name) {
			h.Key = string(name)
		}
		h.Value, r.Headers = c.Bytes(c.Varint()), s.headers[:i+1]
	}
	switch {
	case !c.Done() || count < 0:
		return errcode.New(errcode.InvalidRecord, "the record is malformed")
	case millis > math.MaxInt64/1000:
		return errcode.New(errcode.InvalidTimestamp, "timestamp %d is out of range: use Unix milliseconds", millis)
	case len(r.Key) > t.limits.Key:
		return errcode.New(errcode.InvalidRecord, "the key of %d bytes exceeds the limit of %d", len(r.Key), t.limits.Key)
	case headerBytes > t.limits.HeaderBytes:
		return errcode.New(errcode.InvalidRecord, "headers of %d bytes exceed the limit of %d", headerBytes, t.limits.HeaderBytes)
	case count > 0 && r.Headers[0].Key == batch.DedupHeader:
		return errcode.New(errcode.InvalidRecord, "%q is reserved as a record's first header", batch.DedupHeader)
	case millis >= 0:
		r.Timestamp = millis * 1000
	}
	if to.CheckKey != nil {
		if refusal := to.CheckKey(r.Key); refusal != nil {
			return refusal
		}
	}
	switch err := s.builder.Add(r); {
	case err == nil:
		return nil
	case errors.Is(err, batch.ErrFull):
		return errcode.New(errcode.MessageTooLarge, "the uncompressed batch exceeds the limit of %d bytes", t.limits.Batch)
	case errors.Is(err, batch.ErrTooLarge):
		return errcode.New(errcode.MessageTooLarge, "%v", err)
	default:
		return errcode.New(errcode.InvalidRecord, "%v", err)
	}
}
