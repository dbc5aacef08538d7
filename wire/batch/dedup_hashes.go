// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"crypto/sha256"
	"slices"
)

// IDHash stands for a dedup id and a key. It is cryptographic, because a writer who could find a collision
// could make the shard drop another writer's record.
type IDHash [16]byte

// What follows the id in the input of an [IDHash]. The numbers are part of the stored format.
const (
	hashedNoKey  = 0
	hashedKey    = 1 // the key's bytes follow
	hashedAnyKey = 2
)

// HashID returns the hash of a dedup id and its record's key. An empty key differs from nil, which is none.
func HashID(id, key []byte) IDHash {
	if key == nil {
		return hashID(id, hashedNoKey, nil)
	}
	return hashID(id, hashedKey, key)
}

// HashIDOfAnyKey returns the hash of a dedup id that matches records with any key, as before format version 10.
func HashIDOfAnyKey(id []byte) IDHash { return hashID(id, hashedAnyKey, nil) }

func hashID(id []byte, kind byte, key []byte) IDHash {
	var buf [2 * MaxDedupID]byte
	input := append(append(appendUvarint(buf[:0], uint64(len(id))), id...), kind)
	if len(key) <= cap(input)-len(input) { // one call is faster than a stream
		sum := sha256.Sum256(append(input, key...))
		return IDHash(sum[:])
	}
	h := sha256.New()
	h.Write(input)
	h.Write(key)
	return IDHash(h.Sum(buf[:0]))
}

// DedupHashes replaces [Dedup] in the checkpoints of format version 10.
type DedupHashes struct {
	// AnyKey marks rows from before that version, whose hashes are from [HashIDOfAnyKey]. They precede all others.
	AnyKey bool
	Rows   []DedupHash // in the order of their offsets; at most [MaxDedupRows], by convention
}

// DedupHash locates the first record stored with a dedup id and a key.
type DedupHash struct {
	Hash       IDHash
	Offset     uint64
	AppendTime int64
}

// minHashRow is the size of a row whose deltas take a byte each.
const minHashRow = len(IDHash{}) + 2

// Type returns TypeDedupHashes.
func (DedupHashes) Type() EntryType { return TypeDedupHashes }

// AppendTo appends the entry's bytes. Offsets and append times are encoded as in [Dedup].
func (e DedupHashes) AppendTo(dst []byte) []byte {
	dst = appendUvarint(appendBool(dst, e.AnyKey), uint64(len(e.Rows)))
	dst = slices.Grow(dst, len(e.Rows)*minHashRow)
	var offset, time uint64
	for i := range e.Rows {
		r := &e.Rows[i]
		dst = append(dst, r.Hash[:]...)
		offsetDelta, timeDelta := r.Offset-offset, uint64(r.AppendTime)-time
		if offsetDelta|timeDelta < 0x40 { // as within a batch; a checkpoint encodes millions on the shard's loop
			dst = append(dst, byte(offsetDelta<<1), byte(timeDelta<<1))
		} else {
			dst = appendVarint(appendVarint(dst, int64(offsetDelta)), int64(timeDelta))
		}
		offset, time = r.Offset, uint64(r.AppendTime)
	}
	return dst
}

func parseDedupHashes(c *cursor) DedupHashes {
	e := DedupHashes{AnyKey: c.bool()}
	n := c.length()
	if n > c.left()/minHashRow {
		c.fail(ErrSize)
	}
	if n == 0 || c.err != nil {
		return e
	}
	e.Rows = make([]DedupHash, n)
	var r DedupHash
	for i := range e.Rows {
		copy(r.Hash[:], c.bytes(len(r.Hash)))
		r.Offset += uint64(c.varint())
		r.AppendTime += c.varint()
		e.Rows[i] = r
	}
	return e
}

// DedupSums holds the results of increments whose dedup ids are in the checkpoint's [DedupHashes].
type DedupSums struct {
	Rows []DedupSum // in the order of their offsets; at most [MaxDedupRows], by convention
}

// DedupSum is the value of the record at an offset.
type DedupSum struct {
	Offset uint64
	Value  int64
}

// Type returns TypeDedupSums.
func (DedupSums) Type() EntryType { return TypeDedupSums }

// AppendTo appends the entry's bytes. Offsets are encoded as in [Dedup].
func (e DedupSums) AppendTo(dst []byte) []byte {
	dst = appendUvarint(dst, uint64(len(e.Rows)))
	var offset uint64
	for _, r := range e.Rows {
		dst = appendVarint(appendVarint(dst, int64(r.Offset-offset)), r.Value)
		offset = r.Offset
	}
	return dst
}

func parseDedupSums(c *cursor) DedupSums {
	n := c.length()
	if n > c.left()/2 { // a row takes at least two bytes
		c.fail(ErrSize)
	}
	if n == 0 || c.err != nil {
		return DedupSums{}
	}
	e := DedupSums{Rows: make([]DedupSum, n)}
	var offset uint64
	for i := range e.Rows {
		offset += uint64(c.varint())
		e.Rows[i] = DedupSum{Offset: offset, Value: c.varint()}
	}
	return e
}
