// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"encoding/binary"
	"slices"

	"margay.dev/wire/batch"
)

// Publish appends a batch to a shard. The response is [Published].
type Publish struct {
	Log   batch.LogID
	Shard uint32
	// Previous is the producer sequence that the client considers its last before this batch.
	Previous uint64
	Ack      Ack
	// Passable lets the shard store the batch's successors if this batch is a duplicate by its dedup id, or
	// fails a condition. It shares a byte with Ack.
	Passable bool
	// Independent makes the leader decide each record by itself, and store the winners; see [Published.Losers].
	// The batch has at most [batch.MaxIndependent] records. It shares a byte with Ack, and requires
	// [FeatureIndependent].
	Independent bool
	// TimeoutMs is how long the client waits for the response; 0 for as long as the broker allows.
	TimeoutMs uint32
	// Conditions must all hold, or none of the batch is stored, unless Independent is set. They are in
	// ascending record order. Flag FlagConditions.
	Conditions []Condition
	// Derives lists the records that the leader computes from the log and the batch, in ascending
	// order. Flag FlagDerive.
	Derives []Derive
	// Family, unless 0, stands for an idempotent Kafka producer, which has one producer id for each
	// Epoch. The shard refuses an older epoch than the family's newest, and recognizes retries only
	// among the last five batches. Flag FlagEpoch.
	Family uint64
	Epoch  uint16
	// Connection, unless 0, makes the batch part of the open transaction of its producer; see [Slot]. It
	// is the number that the broker gave the producer's Kafka connection. Flag FlagStaged.
	Connection uint64
	// External, if it is set, is the producer of the batch. Previous is then ignored. Flag FlagExternal.
	External External
	// Probe, unless 0, only asks whether the batch is a duplicate. If it is none, the error is NotFound and
	// nothing is stored. The value is the log's number of shards. Flag FlagProbe.
	Probe uint32
	// Attempt, unless 0, makes the shard fence all copies of the batch that have a lower number; see
	// [Fenced]. An external producer's attempts are numbered by their doubt instead. Flag FlagAttempt.
	Attempt uint32
	// Kept, if it is set, is the producer of the batch. A bit in the byte of Ack announces it, and it directly
	// precedes the batch.
	Kept KeptProducer
	// Batch takes the rest of the body. Parse neither copies nor checks it.
	Batch batch.Batch
}

// Condition requires that a key still has the version the publisher has seen.
type Condition struct {
	// Record is the index in the batch of the record whose key is checked.
	Record uint32
	// Version is one above the offset of the key's newest record. Zero requires that the key is
	// absent: never written, a tombstone, or expired.
	Version uint64
	// Generation, unless 0, is that of the record with that version. If a failover has lost that
	// record, the condition fails even if its offset was reused. Flag FlagGenerations.
	Generation uint64
}

const (
	conditionSize  = 4 + 8
	epochSize      = 8 + 2
	passableBit    = 1 << 2 // in the byte of the ack level, because Publish has no free flag
	independentBit = 1 << 3 // in the same byte
	keptBit        = 1 << 4 // in the same byte
)

// PublishHead is the size of the body before the batch when it has no flags; see Head.
const PublishHead = 16 + 4 + 8 + 1 + 4

// Head is the size of the body before the batch.
func (f *Publish) Head() int {
	n := PublishHead
	if len(f.Conditions) > 0 {
		n += 4 + conditionSize*len(f.Conditions)
	}
	if f.hasGenerations() {
		n += 8 * len(f.Conditions)
	}
	if len(f.Derives) > 0 {
		n += 4 + deriveSize*len(f.Derives)
	}
	if f.Family != 0 {
		n += epochSize
	}
	if f.Connection != 0 {
		n += 8
	}
	if f.External.IsSet() {
		n += externalSize
	}
	if f.Probe != 0 {
		n += 4
	}
	if f.Attempt != 0 {
		n += 4
	}
	if f.Kept.IsSet() {
		n += f.Kept.size()
	}
	return n
}

// Type returns TypePublish.
func (*Publish) Type() Type { return TypePublish }

// Flags returns the flags of the optional parts that precede the batch.
func (f *Publish) Flags() (flags uint8) {
	if len(f.Conditions) > 0 {
		flags |= FlagConditions
	}
	if len(f.Derives) > 0 {
		flags |= FlagDerive
	}
	if f.hasGenerations() {
		flags |= FlagGenerations
	}
	if f.Family != 0 {
		flags |= FlagEpoch
	}
	if f.Connection != 0 {
		flags |= FlagStaged
	}
	if f.External.IsSet() {
		flags |= FlagExternal
	}
	if f.Probe != 0 {
		flags |= FlagProbe
	}
	if f.Attempt != 0 {
		flags |= FlagAttempt
	}
	return flags
}

func (f *Publish) hasGenerations() bool {
	return slices.ContainsFunc(f.Conditions, func(x Condition) bool { return x.Generation != 0 })
}

// Size returns the size of the body.
func (f *Publish) Size() int { return f.Head() + len(f.Batch) }

// Append appends the body.
func (f *Publish) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Batch...) }

// AppendHead appends the frame header and the body up to the batch, so that a writer can send the
// batch without copying it.
func (f *Publish) AppendHead(dst []byte, corr uint64) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypePublish, Flags: f.Flags(), Size: uint32(f.Size()), Corr: corr}))
}

func (f *Publish) appendFields(dst []byte) []byte {
	dst = append(dst, f.Log[:]...)
	dst = binary.LittleEndian.AppendUint32(dst, f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.Previous)
	ack := byte(f.Ack)
	if f.Passable {
		ack |= passableBit
	}
	if f.Independent {
		ack |= independentBit
	}
	if f.Kept.IsSet() {
		ack |= keptBit
	}
	dst = append(dst, ack)
	dst = binary.LittleEndian.AppendUint32(dst, f.TimeoutMs)
	if len(f.Conditions) > 0 {
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(f.Conditions)))
		for _, x := range f.Conditions {
			dst = binary.LittleEndian.AppendUint32(dst, x.Record)
			dst = binary.LittleEndian.AppendUint64(dst, x.Version)
		}
	}
	if f.hasGenerations() {
		for _, x := range f.Conditions {
			dst = binary.LittleEndian.AppendUint64(dst, x.Generation)
		}
	}
	if len(f.Derives) > 0 {
		dst = appendDerives(dst, f.Derives)
	}
	if f.Family != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.Family)
		dst = binary.LittleEndian.AppendUint16(dst, f.Epoch)
	}
	if f.Connection != 0 {
		dst = binary.LittleEndian.AppendUint64(dst, f.Connection)
	}
	if f.External.IsSet() {
		dst = f.External.append(dst)
	}
	if f.Probe != 0 {
		dst = binary.LittleEndian.AppendUint32(dst, f.Probe)
	}
	if f.Attempt != 0 {
		dst = binary.LittleEndian.AppendUint32(dst, f.Attempt)
	}
	if f.Kept.IsSet() {
		dst = f.Kept.append(dst)
	}
	return dst
}

// Parse reads a body without flags; Batch aliases it.
func (f *Publish) Parse(body []byte) error { return f.ParseFlags(0, body) }

// ParseFlags reads the body; Batch aliases it.
func (f *Publish) ParseFlags(flags uint8, body []byte) error {
	c := cursor{body: body, typ: TypePublish}
	return f.parseFrom(&c, flags)
}

func (f *Publish) parseFrom(c *cursor, flags uint8) error {
	c.flags(flags)
	f.Log = c.logID()
	f.Shard = c.u32()
	f.Previous = c.u64()
	ack := c.enum(uint8(AckQuorum) | passableBit | independentBit | keptBit)
	f.Ack = Ack(ack &^ (passableBit | independentBit | keptBit))
	f.Passable, f.Independent = ack&passableBit != 0, ack&independentBit != 0
	f.TimeoutMs = c.u32()
	f.Conditions = f.Conditions[:0]
	if flags&FlagConditions != 0 {
		f.Conditions = c.conditions(f.Conditions)
	}
	if flags&FlagGenerations != 0 {
		for i := range f.Conditions {
			f.Conditions[i].Generation = c.u64()
		}
		if !f.hasGenerations() {
			c.fail(ErrValue)
		}
	}
	f.Derives = f.Derives[:0]
	if flags&FlagDerive != 0 {
		f.Derives = c.derives(f.Derives)
	}
	f.Family, f.Epoch = 0, 0
	if flags&FlagEpoch != 0 {
		f.Family = c.id()
		f.Epoch = c.u16()
	}
	f.Connection = 0
	if flags&FlagStaged != 0 {
		f.Connection = c.id()
	}
	f.External, f.Probe = External{}, 0
	if flags&FlagExternal != 0 {
		f.External = c.external()
	}
	if flags&FlagProbe != 0 {
		f.Probe = c.shardCount()
	}
	f.Attempt = 0
	if flags&FlagAttempt != 0 {
		f.Attempt = c.attempt()
	}
	f.Kept = KeptProducer{}
	if ack&keptBit != 0 {
		f.Kept = c.keptProducer()
	}
	f.Batch = c.rest()
	return c.done()
}

// conditions reads one or more conditions in ascending record order, so that a set has one
// encoding.
func (c *cursor) conditions(into []Condition) []Condition {
	n := c.count(conditionSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		x := Condition{Record: c.u32(), Version: c.u64()}
		if last := len(into) - 1; last >= 0 && x.Record <= into[last].Record {
			c.fail(ErrValue)
		}
		into = append(into, x)
	}
	return into
}

// DeriveOp selects how the leader computes a record.
type DeriveOp uint8

// The operations. Each works on the newest value of the record's key, as it is when the batch is appended.
const (
	OpAdd   DeriveOp = 1 // the record's value is a decimal number to add to that of the key
	OpTouch DeriveOp = 2 // the record, a tombstone as sent, gets the key's value and keeps its own time to live
	// OpAddInitialTTL is OpAdd, except that the record's time to live applies only if the key is absent. An
	// existing key keeps its expiry time, or its lack of one.
	OpAddInitialTTL DeriveOp = 3
)

// Adds reports whether the operation is an increment, which has an entry in [Published.Sums].
func (op DeriveOp) Adds() bool { return op == OpAdd || op == OpAddInitialTTL }

// Derive names a record that the leader computes. The leader stores its own batch under the
// producer's id and sequence, so a resent batch is applied once.
type Derive struct {
	// Record is the index of the record in the batch.
	Record uint32
	Op     DeriveOp
}

const deriveSize = 4 + 1

func appendDerives(dst []byte, derives []Derive) []byte {
	dst = binary.LittleEndian.AppendUint32(dst, uint32(len(derives)))
	for _, x := range derives {
		dst = append(binary.LittleEndian.AppendUint32(dst, x.Record), byte(x.Op))
	}
	return dst
}

// derives reads one or more entries in ascending record order, so that a set has one encoding.
func (c *cursor) derives(into []Derive) []Derive {
	n := c.count(deriveSize)
	if n == 0 {
		c.fail(ErrValue)
	}
	for ; n > 0 && c.err == nil; n-- {
		x := Derive{Record: c.u32(), Op: DeriveOp(c.enum(uint8(OpAddInitialTTL)))}
		if last := len(into) - 1; x.Op == 0 || (last >= 0 && x.Record <= into[last].Record) {
			c.fail(ErrValue)
		}
		into = append(into, x)
	}
	return into
}

// Import appends a batch at the offsets that its records have in another log. The response is [Published].
// It requires a log that is being imported.
//
// If the shard does not end at End, it stores nothing. The error is then a conflict with the detail latest.
// That makes a retry safe without a producer.
type Import struct {
	Log   batch.LogID
	Shard uint32
	// End is the offset after the shard's last one, including batches that are not committed.
	End uint64
	// First is the offset of the batch's first record, from End to [batch.MaxSkipEnd]. The shard skips the
	// offsets between End and First.
	First uint64
	// TimeoutMs is as in [Publish].
	TimeoutMs uint32
	// Batch takes the rest of the body, and has no producer. If it is empty, the shard only skips. Parse
	// neither copies nor checks it.
	Batch batch.Batch
}

// ImportHead is the size of the body before the batch.
const ImportHead = 16 + 4 + 8 + 8 + 4

// Type returns TypeImport.
func (*Import) Type() Type { return TypeImport }

// Size returns the size of the body.
func (f *Import) Size() int { return ImportHead + len(f.Batch) }

// Append appends the body.
func (f *Import) Append(dst []byte) []byte { return append(f.appendFields(dst), f.Batch...) }

// AppendHead is like [Publish.AppendHead].
func (f *Import) AppendHead(dst []byte, corr uint64) []byte {
	return f.appendFields(AppendHeader(dst, Header{Type: TypeImport, Size: uint32(f.Size()), Corr: corr}))
}

func (f *Import) appendFields(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint32(append(dst, f.Log[:]...), f.Shard)
	dst = binary.LittleEndian.AppendUint64(dst, f.End)
	dst = binary.LittleEndian.AppendUint64(dst, f.First)
	return binary.LittleEndian.AppendUint32(dst, f.TimeoutMs)
}

// Parse reads the body. Batch aliases it.
func (f *Import) Parse(body []byte) error {
	c := cursor{body: body, typ: TypeImport}
	f.Log = c.logID()
	f.Shard = c.u32()
	f.End = c.u64()
	f.First = c.within(c.u64(), f.End, batch.MaxSkipEnd)
	f.TimeoutMs = c.u32()
	f.Batch = c.take(c.left()) // unlike that of a Publish, it may be empty
	return c.done()
}
