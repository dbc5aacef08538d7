// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/sha256"
	"encoding/binary"

	"margay.dev/wire/batch"
)

// ProcessorPrefix starts the keys that a processor reserves in its state cache.
const ProcessorPrefix = batch.ProcessorPrefix

// MaxKeptName is the size limit of [KeptProducer.Name], in bytes.
const MaxKeptName = 1024

// KeptProducer identifies a producer that a shard remembers however long it is idle. It writes the effects of one
// checkpoint of a processor, and needs format version 10. The zero value is no producer.
//
// A shard remembers the producer's last sequence, which is 0 at first. It compares each batch with that:
//
//   - If the batch has that sequence, it is a duplicate.
//   - If it has a higher one, and [Publish.Previous] is the last sequence, it is appended.
//   - Otherwise it is refused as out of order, with the last sequence in the details.
type KeptProducer struct {
	// State is the id of the processor's state cache. Each request needs the write grant on it.
	State batch.LogID
	// Name distinguishes the producers of one state cache.
	Name string
}

// IsSet reports whether k identifies a producer.
func (k KeptProducer) IsSet() bool { return !k.State.IsZero() }

// ID returns the id that the producer's batches have.
func (k KeptProducer) ID() uint64 {
	sum := sha256.Sum256(append(append([]byte("kept"), k.State[:]...), k.Name...))
	return max(binary.LittleEndian.Uint64(sum[:]), 1)
}

func (k KeptProducer) size() int { return len(k.State) + stringSize(k.Name) }

func (k KeptProducer) append(dst []byte) []byte {
	return appendString(append(dst, k.State[:]...), k.Name)
}

func (c *cursor) keptProducer() KeptProducer {
	k := KeptProducer{State: c.logID(), Name: c.text(MaxKeptName)}
	if !k.IsSet() || k.Name == "" {
		c.fail(ErrValue)
	}
	return k
}

// KeptRequest asks a shard's leader for the last committed sequence of a kept producer. The response is
// [ProducerLast], without an offset.
type KeptRequest struct {
	Log   batch.LogID
	Shard uint32
	// Forget frees all producers of Producer.State instead. Producer.Name is empty exactly then.
	Forget   bool
	Producer KeptProducer
}

func (f *KeptRequest) fields(c *codec) *codec {
	c.logID(&f.Log)
	c.u32(&f.Shard)
	c.bool(&f.Forget)
	c.logID(&f.Producer.State)
	c.text(&f.Producer.Name, MaxKeptName)
	c.check(f.Producer.IsSet() && f.Forget == (f.Producer.Name == ""))
	return c
}
