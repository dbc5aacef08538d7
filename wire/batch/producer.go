// SPDX-License-Identifier: Apache-2.0

package batch

import "math"

// MaxWindow is the number of recent batches that a shard remembers per producer.
const MaxWindow = 256

// Producer is a shard's state for one producer. It lets the shard acknowledge a resent batch
// without storing it again.
type Producer struct {
	ID           uint64
	LastSequence uint64
	Generation   uint64
	LastAppend   int64    // Unix microseconds
	Window       []Stored // newest last; only the newest MaxWindow are encoded
}

// Stored locates one stored batch of a producer.
type Stored struct {
	Sequence   uint64 // the producer's
	BaseOffset uint64
	Count      uint32
	AppendTime int64
	Generation uint64
	Fates      Fates // encoded only by [ProducerFates]
}

// Type returns TypeProducer.
func (Producer) Type() EntryType { return TypeProducer }

// AppendTo appends the entry's bytes. Each window entry is encoded as a delta from the values
// expected after the previous one: next sequence, next offset, same generation. Deltas wrap, so all
// values round-trip.
func (e Producer) AppendTo(dst []byte) []byte {
	dst = le.AppendUint64(dst, e.ID)
	dst = appendUvarint(dst, e.LastSequence)
	dst = appendUvarint(dst, e.Generation)
	dst = appendVarint(dst, e.LastAppend)
	window := e.Window[max(0, len(e.Window)-MaxWindow):]
	dst = appendUvarint(dst, uint64(len(window)))
	var want Stored
	for _, s := range window {
		dst = appendVarint(dst, int64(s.Sequence-want.Sequence))
		dst = appendVarint(dst, int64(s.BaseOffset-want.BaseOffset))
		dst = appendUvarint(dst, uint64(s.Count))
		dst = appendVarint(dst, int64(uint64(s.AppendTime)-uint64(want.AppendTime)))
		dst = appendVarint(dst, int64(s.Generation-want.Generation))
		want = s.next()
	}
	return dst
}

func (s Stored) next() Stored {
	s.Sequence++
	s.BaseOffset += uint64(s.Count)
	return s
}

func parseProducer(c *cursor) Producer {
	e := Producer{ID: c.u64(), LastSequence: c.uvarint(), Generation: c.uvarint(), LastAppend: c.varint()}
	n := c.length()
	if n > MaxWindow {
		c.fail(ErrEntry)
	}
	if n == 0 || c.err != nil {
		return e
	}
	e.Window = make([]Stored, 0, n)
	var want Stored
	for range n {
		s := Stored{
			Sequence:   want.Sequence + uint64(c.varint()),
			BaseOffset: want.BaseOffset + uint64(c.varint()),
			Count:      c.u32(),
			AppendTime: want.AppendTime + c.varint(),
			Generation: want.Generation + uint64(c.varint()),
		}
		if c.err != nil {
			return e
		}
		e.Window = append(e.Window, s)
		want = s.next()
	}
	return e
}

// ProducerFates completes the [Producer] entry before it with the fates of the batches that had losers. The two
// may be in different parts of a checkpoint.
type ProducerFates struct {
	ID   uint64
	Rows []SequenceFates // in the order of the window
}

// SequenceFates holds the fates of a producer's batch, which have a loser.
type SequenceFates struct {
	Sequence uint64 // the producer's
	Fates    Fates
}

// Fates returns the entry that must follow e. If no batch of the window has losers, ok is false.
func (e Producer) Fates() (fates ProducerFates, ok bool) {
	fates.ID = e.ID
	for _, s := range e.Window[max(0, len(e.Window)-MaxWindow):] {
		if s.Fates != "" {
			fates.Rows = append(fates.Rows, SequenceFates{Sequence: s.Sequence, Fates: s.Fates})
		}
	}
	return fates, len(fates.Rows) > 0
}

// Type returns TypeProducerFates.
func (ProducerFates) Type() EntryType { return TypeProducerFates }

// AppendTo appends the entry's bytes.
func (e ProducerFates) AppendTo(dst []byte) []byte {
	dst = appendUvarint(le.AppendUint64(dst, e.ID), uint64(len(e.Rows)))
	for _, r := range e.Rows {
		dst = appendString(appendUvarint(dst, r.Sequence), string(r.Fates))
	}
	return dst
}

func parseProducerFates(c *cursor) ProducerFates {
	e := ProducerFates{ID: c.u64()}
	n := c.length()
	if n > MaxWindow {
		c.fail(ErrEntry)
	}
	for i := 0; i < n && c.err == nil; i++ {
		r := SequenceFates{Sequence: c.uvarint(), Fates: Fates(fatesSection(c))}
		if !r.Fates.Fit(MaxIndependent - r.Fates.Losers()) { // the most winners that its batch can have had
			c.fail(ErrFates)
		}
		e.Rows = append(e.Rows, r)
	}
	return e
}

// KafkaProducer states that the next batch or [Producer] entry with the ID is that of an idempotent
// Kafka producer. It replaces the shard's state for that ID.
type KafkaProducer struct {
	ID     uint64 // not 0
	Family uint64 // the same in all epochs of the Kafka producer; not 0
	Epoch  uint16
}

// Type returns TypeKafkaProducer.
func (KafkaProducer) Type() EntryType { return TypeKafkaProducer }

// AppendTo appends the entry's bytes.
func (e KafkaProducer) AppendTo(dst []byte) []byte {
	dst = le.AppendUint64(dst, e.ID)
	dst = le.AppendUint64(dst, e.Family)
	return appendUvarint(dst, uint64(e.Epoch))
}

func parseKafkaProducer(c *cursor) KafkaProducer {
	e := KafkaProducer{ID: c.u64(), Family: c.u64()}
	epoch := c.uvarint()
	if e.ID == 0 || e.Family == 0 || epoch > math.MaxUint16 {
		c.fail(ErrEntry)
	}
	e.Epoch = uint16(epoch)
	return e
}

// ExternalProducer is the state of a producer whose batches may arrive in any order, such as a client
// of a gateway. Its window is in the order of offsets. With an empty window, it announces that the next
// batch with its id is the first of such a producer.
type ExternalProducer Producer

// Type returns TypeExternalProducer.
func (ExternalProducer) Type() EntryType { return TypeExternalProducer }

// AppendTo appends the entry's bytes, which are laid out like those of a [Producer].
func (e ExternalProducer) AppendTo(dst []byte) []byte { return Producer(e).AppendTo(dst) }
