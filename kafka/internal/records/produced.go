// SPDX-License-Identifier: Apache-2.0

// Package records converts between Kafka's record batches (message format 2) and Margay's batches.
// It allocates nothing per record, unless consecutive records have different header names.
package records

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"sync"

	"margay.dev/kafka/importapi"
	"margay.dev/kafka/internal/codec"
	"margay.dev/kafka/internal/cursor"
	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
	"margay.dev/wire/kafkaextras"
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
		return nil, errcode.New(errcode.CorruptMessage, "the batch's checksum does not match: check the client and the network")
	}
	switch p := Produced(data); {
	case p.attributes()&attrControl != 0:
		return nil, errcode.New(errcode.InvalidRecord, "clients may not write control batches")
	case p.Transactional() && (p.ProducerID() < 0 || p.ProducerEpoch() < 0):
		return nil, errcode.New(errcode.InvalidRecord, "the batch is transactional, but has no producer id and epoch")
	case p.Count() < 1:
		return nil, errcode.New(errcode.InvalidRecord, "the batch has no records")
	case p.ProducerID() >= 0 && p.BaseSequence() < 0:
		return nil, errcode.New(errcode.InvalidRecord, "the batch has a producer id but no sequence")
	default:
		return p, nil
	}
}

func (p Produced) attributes() uint16 { return be.Uint16(p[posAttributes:]) }

func (p Produced) codec() codec.Codec { return codec.Codec(p.attributes() & codecMask) }

// Transactional reports whether the batch is part of a transaction.
func (p Produced) Transactional() bool { return p.attributes()&attrTransactional != 0 }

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
	if p.codec() == codec.None {
		return 3 * int64(min(len(p), maxPlain))
	}
	return 3 * maxPlain
}

// Target describes the Margay batch to build.
type Target struct {
	Producer, Sequence uint64
	// Now is the time that native readers see if a timestamp is missing or too large, in Unix
	// microseconds.
	Now int64
	// Timestamps holds the topic's rules, which compare with Now.
	Timestamps TimestampRules
	// Compress compresses the result even if the producer did not.
	Compress bool
	// Imported honors [importapi.AttrAppendTime].
	Imported bool
	// CheckKey, if set, may refuse the key of any record.
	CheckKey func(key []byte) *errcode.Error
	// Invalid, if set, is called for each record that is to blame for the batch's refusal, up to
	// maxInvalid times.
	Invalid func(index int32, why *errcode.Error)
}

// maxInvalid bounds the records that a response names as invalid.
const maxInvalid = 100

// Transcoder converts produced batches. It is safe for concurrent use.
type Transcoder struct {
	limits batch.Limits
	pool   sync.Pool // of *scratch
}

type scratch struct {
	decompressor
	builder *batch.Builder
	headers []batch.Header // the first is kept free for kafkaextras.Header
	extras  []byte

	likeness likeness
}

// NewTranscoder returns a transcoder that enforces a broker's limits on batches and records.
func NewTranscoder(limits batch.Limits) *Transcoder {
	t := &Transcoder{limits: limits.Widened()}
	t.pool.New = func() any { return &scratch{builder: batch.NewBuilder(t.limits), headers: make([]batch.Header, 1)} }
	return t
}

// Transcode returns the records of p as one Margay batch, in buf if that is large enough. If p is
// compressed, the result is compressed with zstd. The original, if p has one, refers to p.
func (t *Transcoder) Transcode(buf []byte, p Produced, to Target) (batch.Batch, Original, *errcode.Error) {
	if int(p.Count()) > t.limits.Records {
		return nil, Original{}, errcode.New(errcode.MessageTooLarge, "the batch has %d records, and the limit is %d: lower batch.size", p.Count(), t.limits.Records)
	}
	s := t.pool.Get().(*scratch)
	defer t.pool.Put(s)
	defer s.builder.Clear()
	plain, refusal := s.decompress(p.codec(), p[headerSize:])
	if refusal != nil {
		return nil, Original{}, refusal
	}
	s.likeness = likeness{}
	if refusal := t.addAll(s, p, plain, &to); refusal != nil {
		return nil, Original{}, refusal
	}
	compression := batch.Zstd
	if p.codec() == codec.None && !to.Compress {
		compression = batch.None
	}
	b, err := s.builder.BuildTo(buf, to.Producer, to.Sequence, compression)
	if err != nil {
		return nil, Original{}, errcode.New(errcode.InvalidRecord, "%v", err)
	}
	return b, s.original(p, plain, &to), nil
}

// addAll decodes the records of p from plain into the builder, and returns the first refusal. It
// continues after an invalid record, so that the producer learns of the others too.
func (t *Transcoder) addAll(s *scratch, p Produced, plain []byte, to *Target) (first *errcode.Error) {
	c := cursor.Cursor{Rest: plain}
	base := int64(be.Uint64(p[posFirstTimestamp:]))
	invalid := 0
	for i := range p.Count() {
		refusal := t.add(s, c.Bytes(c.Varint()), base, to)
		if refusal == nil {
			continue
		}
		if first == nil {
			first = errcode.New(refusal.Code, "record %d: %s", i, refusal.Message)
		}
		// No single record is to blame for a batch's size, and after a bad length the rest is unreadable.
		if refusal.Code == errcode.MessageTooLarge || c.Bad || to.Invalid == nil || invalid == maxInvalid {
			break
		}
		to.Invalid(i, refusal)
		invalid++
	}
	if first == nil && !c.Done() {
		return errcode.New(errcode.InvalidRecord, "the batch has more than the %d records that it declares", p.Count())
	}
	return first
}

// readHeaders decodes count headers, which are valid until the next call. A null value is nil. It
// reports false if a name is null.
func (s *scratch) readHeaders(c *cursor.Cursor, count int) (headers []batch.Header, ok bool) {
	for i := 1; i <= count; i++ {
		name := c.Bytes(c.Varint())
		if name == nil {
			return nil, false
		}
		if i == len(s.headers) {
			s.headers = append(s.headers, batch.Header{})
		}
		h := &s.headers[i]
		if h.Key != string(name) { // comparing does not allocate, and names usually repeat
			h.Key = string(name)
		}
		h.Value = c.Bytes(c.Varint())
	}
	return s.headers[1 : 1+count], true
}

// add decodes one record into the builder. first is the batch's base timestamp.
func (t *Transcoder) add(s *scratch, encoded []byte, first int64, to *Target) *errcode.Error {
	c := cursor.Cursor{Rest: encoded}
	head := recordHead{attributes: byte(littleEndian(&c, 1)), timeDelta: c.Varint(), offsetDelta: c.Varint()}
	appended := to.Imported && head.attributes&importapi.AttrAppendTime != 0 // Kafka defines no attributes
	millis := first + head.timeDelta
	r := batch.Record{Key: c.Bytes(c.Varint()), Value: c.Bytes(c.Varint()), Timestamp: to.Now}
	count := c.Varint()
	if most := t.limits.Headers - 1; count > int64(most) { // one is for kafkaextras.Header
		return errcode.New(errcode.InvalidRecord, "%d headers exceed the limit of %d: move some into the value", count, most)
	}
	headers, named := s.readHeaders(&c, int(max(count, 0)))
	if !named || !c.Done() || count < 0 {
		return errcode.New(errcode.InvalidRecord, "the record is malformed: report this to the client's authors")
	}
	if to.Timestamps != (TimestampRules{}) {
		var refusal *errcode.Error
		millis, refusal = to.Timestamps.apply(millis, to.Now/1000)
		if refusal != nil {
			return refusal
		}
	}
	if fitsMicros(millis) {
		r.Timestamp = millis * 1000
	}
	r.Headers = headers
	s.likeness.add(head, millis, &r)
	var needed bool
	s.extras, needed = appendExtras(s.extras[:0], millis, appended, headers)
	if needed {
		s.likeness.differs = true // whether a fetch restores the record exactly is not checked
		s.headers[0] = batch.Header{Key: kafkaextras.Header, Value: s.extras}
		r.Headers = s.headers[:1+len(headers)]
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
		return errcode.New(errcode.MessageTooLarge, "the uncompressed batch exceeds the limit of %d bytes: lower batch.size", t.limits.Batch)
	case errors.Is(err, batch.ErrTooLarge):
		return errcode.New(errcode.MessageTooLarge, "%v: send smaller records", err)
	default:
		return errcode.New(errcode.InvalidRecord, "%v", err)
	}
}
