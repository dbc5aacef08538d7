// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/sha256"
	"encoding/binary"

	"margay.dev/wire/batch"
	"margay.dev/wire/code"
)

// ProducerState asks the leader for a producer's state, so that a named producer can resume after a
// restart. The response is [ProducerLast].
type ProducerState struct {
	Log      batch.LogID
	Shard    uint32
	Producer uint64 // not 0
}

// Type returns TypeProducerState.
func (*ProducerState) Type() Type { return TypeProducerState }

// Size returns the size of the body.
func (*ProducerState) Size() int { return 16 + 4 + 8 }

// Append appends the body.
func (f *ProducerState) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint64(dst, f.Producer)
}

// Parse reads the body.
func (f *ProducerState) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeProducerState}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Producer = c.id()
	return c.done()
}

// ProducerLast is the response to [ProducerState].
type ProducerLast struct {
	// LastSequence is the producer's last stored sequence, BaseOffset the offset of that batch.
	LastSequence, BaseOffset uint64
	// Known: the shard remembers the producer; otherwise the rest is 0.
	Known bool
}

// Type returns TypeProducerLast.
func (*ProducerLast) Type() Type { return TypeProducerLast }

// Size returns the size of the body.
func (*ProducerLast) Size() int { return 2*8 + 1 }

// Append appends the body.
func (f *ProducerLast) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, f.LastSequence)
	dst = binary.LittleEndian.AppendUint64(dst, f.BaseOffset)
	return appendBool(dst, f.Known)
}

// Parse reads the body.
func (f *ProducerLast) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeProducerLast}
	f.LastSequence = c.u64()
	f.BaseOffset = c.u64()
	f.Known = c.bool()
	return c.done()
}

// ProducerClose tells a shard that a producer will send nothing more, not even a retry, so that the
// shard can forget it early. The response is Done.
type ProducerClose ProducerState

// Type returns TypeProducerClose.
func (*ProducerClose) Type() Type { return TypeProducerClose }

// Size returns the size of the body.
func (f *ProducerClose) Size() int { return (*ProducerState)(f).Size() }

// Append appends the body.
func (f *ProducerClose) Append(dst []byte) []byte { return (*ProducerState)(f).Append(dst) }

// Parse reads the body.
func (f *ProducerClose) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeProducerClose}
	f.Log, f.Shard, f.Producer = c.logID(), c.u32(), c.id()
	return c.done()
}

// External identifies an external producer: one that numbers its writes itself, and may send them
// through any connection, such as a gateway's. Its batches may arrive in any order.
type External struct {
	// Secret is random and not all zeros. Readers see only its hash, so no other client can write as
	// the producer.
	Secret [16]byte
	// DoubtMs is the time since the first attempt of the write, if an earlier attempt may be stored.
	// Otherwise it is 0.
	DoubtMs uint32
}

// ExternalSpan bounds the sequences that an external producer may have in flight. It must not send a
// sequence while it may still repeat one that is at least this much lower.
const ExternalSpan = 128

const externalSize = 16 + 4

// IsSet reports whether e identifies a producer.
func (e *External) IsSet() bool { return e.Secret != [16]byte{} }

// ProducerID returns the id that the producer's batches have in a shard. It differs between shards, so
// that a reader of one learns nothing about another.
func (e *External) ProducerID(log batch.LogID, shard uint32) uint64 {
	var in [16 + 16 + 4]byte
	copy(in[:], e.Secret[:])
	copy(in[16:], log[:])
	binary.LittleEndian.PutUint32(in[32:], shard)
	sum := sha256.Sum256(in[:])
	return max(binary.LittleEndian.Uint64(sum[:]), 1)
}

func (e *External) append(dst []byte) []byte {
	return binary.LittleEndian.AppendUint32(append(dst, e.Secret[:]...), e.DoubtMs)
}

func (c *cursor) external() (e External) {
	copy(e.Secret[:], c.take(len(e.Secret)))
	e.DoubtMs = c.u32()
	if !e.IsSet() {
		c.fail(ErrValue)
	}
	return e
}

// FenceCopies, as the [Publish.Previous] of an external producer, promises that the producer never repeats a
// refused attempt with the same doubt. The shard may then fence its copies. Such a producer has no preceding
// sequence, so the field is free.
const FenceCopies uint64 = 1<<64 - 1

// These values of an external producer's [Publish.Previous] mark a first attempt that was slow. Its doubt is
// only its age, and must not rank it above a retry that has overtaken it.
const (
	SlowOriginal            = FenceCopies - 1
	SlowOriginalFenceCopies = FenceCopies - 2 // also makes the promise of [FenceCopies]
)

// Fenced reports whether the refusal of a [Publish] also holds for the batch's earlier attempts: none is
// stored, and none will be. The shard shows that by adding the batch's sequence to the error.
func Fenced(err *code.Error) bool {
	return err != nil && err.Class != code.ClassUnknown && err.Code != code.OutOfOrder &&
		err.Details.Set.Has(code.DetailLastSequence)
}

func (c *cursor) attempt() uint32 {
	n := c.u32()
	if n == 0 {
		c.fail(ErrValue)
	}
	return n
}

// SetLast registers a last will: a record that the broker publishes if the sending session ends
// without closing. A second SetLast from the same session replaces the first. The response is
// [Done], sent once the will is durable.
type SetLast struct {
	Log   batch.LogID
	Shard uint32
	// ID is the session's, random and not 0.
	ID uint64
	// GraceMs is how long the session may be silent after a restart of the broker before the record is published.
	GraceMs uint32
	// Batch takes the rest of the body: one record, producer ID, sequence 1, at most batch.MaxLast bytes. Parse neither
	// copies nor checks it.
	Batch batch.Batch
}

const setLastHead = 16 + 4 + 8 + 4

// Type returns TypeSetLast.
func (*SetLast) Type() Type { return TypeSetLast }

// Size returns the size of the body.
func (f *SetLast) Size() int { return setLastHead + len(f.Batch) }

// Append appends the body.
func (f *SetLast) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.ID)
	dst = binary.LittleEndian.AppendUint32(dst, f.GraceMs)
	return append(dst, f.Batch...)
}

// Parse reads the body; Batch aliases it.
func (f *SetLast) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeSetLast}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.ID = c.id()
	f.GraceMs = c.u32()
	f.Batch = c.rest()
	return c.done()
}

// ClearLast removes the last will set by [SetLast] without publishing it. The response is [Done],
// even if there was none.
type ClearLast struct {
	Log   batch.LogID
	Shard uint32
	ID    uint64
}

// Type returns TypeClearLast.
func (*ClearLast) Type() Type { return TypeClearLast }

// Size returns the size of the body.
func (*ClearLast) Size() int { return 16 + 4 + 8 }

// Append appends the body.
func (f *ClearLast) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	return binary.LittleEndian.AppendUint64(dst, f.ID)
}

// Parse reads the body.
func (f *ClearLast) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeClearLast}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.ID = c.id()
	return c.done()
}

// SlotOp is what a [Slot] request does.
type SlotOp uint8

// The operations on a slot.
const (
	SlotOpen   SlotOp = 0
	SlotCommit SlotOp = 1
	SlotAbort  SlotOp = 2
)

// Slot opens or ends a Kafka transaction in a shard; see [batch.Slot]. Only brokers may send it. The
// response is [Done], which for a commit waits until the released records are committed. The request
// may be repeated, and changes nothing once the slot has a higher number.
type Slot struct {
	Log      batch.LogID
	Shard    uint32
	Op       SlotOp
	Producer uint64 // not 0
	// Epoch is the producer's epoch from now on. An abort raises it to fence the producer.
	Epoch  uint16
	Number uint64 // number of the transaction
	Name   string // the transactional id
}

// Type returns TypeSlot.
func (*Slot) Type() Type { return TypeSlot }

// Size returns the size of the body.
func (f *Slot) Size() int { return 16 + 4 + 1 + 8 + 2 + 8 + stringSize(f.Name) }

// Append appends the body.
func (f *Slot) Append(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(f.Op)), f.Producer)
	dst = binary.LittleEndian.AppendUint16(dst, f.Epoch)
	dst = binary.LittleEndian.AppendUint64(dst, f.Number)
	return appendString(dst, f.Name)
}

// Parse reads the body.
func (f *Slot) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeSlot}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Op = SlotOp(c.enum(uint8(SlotAbort)))
	f.Producer = c.id()
	f.Epoch = c.u16()
	f.Number = c.u64()
	f.Name = c.text(batch.MaxSlotName)
	return c.done()
}

// ListenerCall passes a request from one broker's Kafka listener to another's. Only brokers may send
// it. The response is [ListenerReply].
type ListenerCall struct {
	// Body is opaque to the broker, and not empty. Parse does not copy it.
	Body []byte
}

// Type returns TypeListenerCall.
func (*ListenerCall) Type() Type { return TypeListenerCall }

// Size returns the size of the body.
func (f *ListenerCall) Size() int { return len(f.Body) }

// Append appends the body.
func (f *ListenerCall) Append(dst []byte) []byte { return append(dst, f.Body...) }

// Parse reads the body.
func (f *ListenerCall) Parse(body []byte) error { return f.parse(TypeListenerCall, body) }

func (f *ListenerCall) parse(t Type, body []byte) error {
	c := cursor{body: body, typ: t}
	f.Body = c.rest()
	return c.done()
}

// ListenerReply is the response to [ListenerCall].
type ListenerReply ListenerCall

// Type returns TypeListenerReply.
func (*ListenerReply) Type() Type { return TypeListenerReply }

// Size returns the size of the body.
func (f *ListenerReply) Size() int { return len(f.Body) }

// Append appends the body.
func (f *ListenerReply) Append(dst []byte) []byte { return append(dst, f.Body...) }

// Parse reads the body.
func (f *ListenerReply) Parse(body []byte) error {
	return (*ListenerCall)(f).parse(TypeListenerReply, body)
}
