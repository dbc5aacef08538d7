// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"crypto/sha256"
	"encoding/binary"

	"margay.dev/wire/batch"
)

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
