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

func (f *ProducerState) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nonzero(&f.Producer)
	return c
}

// ProducerLast is the response to [ProducerState].
type ProducerLast struct {
	// LastSequence is the producer's last stored sequence, BaseOffset the offset of that batch.
	LastSequence, BaseOffset uint64
	// Known: the shard remembers the producer; otherwise the rest is 0.
	Known bool
}

func (f *ProducerLast) fields(c *codec) *codec {
	c.u64(&f.LastSequence)
	c.u64(&f.BaseOffset)
	c.bool(&f.Known)
	return c
}

// ProducerClose tells a shard that a producer will send nothing more, not even a retry, so that the
// shard can forget it early. The response is Done.
type ProducerClose ProducerState

func (f *ProducerClose) fields(c *codec) *codec { return (*ProducerState)(f).fields(c) }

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

func (f *SetLast) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	c.u32(&f.GraceMs)
	c.rest((*[]byte)(&f.Batch))
	return c
}

// ClearLast removes the last will set by [SetLast] without publishing it. The response is [Done],
// even if there was none.
type ClearLast struct {
	Log   batch.LogID
	Shard uint32
	ID    uint64
}

func (f *ClearLast) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.nonzero(&f.ID)
	return c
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

func (f *Slot) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	enum(c, &f.Op, SlotAbort)
	c.nonzero(&f.Producer)
	c.u16(&f.Epoch)
	c.u64(&f.Number)
	c.text(&f.Name, batch.MaxSlotName)
	return c
}

// ListenerCall passes a request from one broker's Kafka listener to another's. Only brokers may send
// it. The response is [ListenerReply].
type ListenerCall struct {
	// Body is opaque to the broker, and not empty. Parse does not copy it.
	Body []byte
}

func (f *ListenerCall) fields(c *codec) *codec {
	c.rest(&f.Body)
	return c
}

// ListenerReply is the response to [ListenerCall].
type ListenerReply ListenerCall

func (f *ListenerReply) fields(c *codec) *codec { return (*ListenerCall)(f).fields(c) }
