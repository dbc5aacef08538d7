// SPDX-License-Identifier: Apache-2.0

package batch

import (
	"errors"
	"fmt"
)

// Errors in encoded data. Decoders wrap them in a [*FormatError], which gives the position.
var (
	// ErrShort means that bytes are missing: the input ends before the batch does.
	ErrShort = errors.New("the batch is truncated")
	// ErrMagic means that the input does not start with a batch or slice.
	ErrMagic = errors.New("not a record batch or slice (wrong magic number)")
	// ErrVersion means that a newer release wrote the batch.
	ErrVersion = errors.New("format version is not known to this release")
	// ErrAttributes means an attribute or record flag that is unknown or not allowed here.
	ErrAttributes = errors.New("attributes or flags are unknown or not allowed here")
	// ErrChecksum means that the bytes are not those that were written.
	ErrChecksum = errors.New("checksum does not match")
	// ErrSize means that sizes contradict each other or the absolute bounds.
	ErrSize = errors.New("declared sizes do not match the data")
	// ErrCount means that the count of records or entries is zero or cannot fit.
	ErrCount = errors.New("record or entry count is zero or does not match the data size")
	// ErrVarint means that a varint is not in its shortest form or exceeds 64 bits.
	ErrVarint = errors.New("varint is not in its shortest form")
	// ErrLimit means a well-formed batch that is above a configured limit.
	ErrLimit = errors.New("a size or count exceeds its limit")
	// ErrSchedule means that a delay or TTL is negative or out of range, that the record would
	// expire before it is due (0 < TTL <= delay), or that [AttrScheduled] contradicts the records.
	ErrSchedule = errors.New("delay or time to live is out of range, expires the record before it is due, or contradicts the batch attributes")
	// ErrTimestamp means that a timestamp overflows 64 bits, or that the first delta is not zero.
	ErrTimestamp = errors.New("timestamp is out of range")
	// ErrProducer means a producer id without a sequence, or a sequence without an id.
	ErrProducer = errors.New("producer id and producer sequence must be set together")
	// ErrAssigned means that a producer filled the part that belongs to the leader.
	ErrAssigned = errors.New("the producer set header fields that only the broker may assign")
	// ErrCompression means a body that does not decompress to its declared size.
	ErrCompression = errors.New("body does not decompress to its declared size")
	// ErrDedup means that a dedup id has an invalid size, or that its batch cannot have one.
	ErrDedup = errors.New("a dedup id must have 1 to 128 bytes and be in an uncompressed batch of at most 256 records with the matching attribute")
	// ErrFates means that the list of a batch's removed records does not match the batch.
	ErrFates = errors.New("the list of records that the leader removed does not match the batch")
	// ErrSlice means that a slice's records are out of order or not in its source batch.
	ErrSlice = errors.New("slice records are out of order or missing from the source batch")
	// ErrCarried means that a relocated record's original position does not precede its batch.
	ErrCarried = errors.New("a record relocated by compaction must have a lower offset than its new batch")
	// ErrSettlement means that a settlement is out of bounds or combined with a dedup id.
	ErrSettlement = errors.New("a settlement must cover 1 to 10000 messages of one group and cannot be combined with a dedup id")
	// ErrPriority means that a priority is out of range.
	ErrPriority = errors.New("an encoded priority must be 1 to 9; priority 0 is expressed by omitting it")
	// ErrUnknownEntry means that a control entry is from a newer release. This release must not
	// open the log.
	ErrUnknownEntry = errors.New("the log contains a control entry (broker metadata) unknown to this release")
	// ErrEntry means a control entry whose fields contradict each other.
	ErrEntry = errors.New("a control entry (broker metadata) has inconsistent fields")
)

// Errors returned by [Builder.Add].
var (
	// ErrFull means that the record fits only an emptier batch. Build the batch, reset the builder
	// and add the record again.
	ErrFull = errors.New("batch is full")
	// ErrTooLarge means that the record is above a limit and fits no batch.
	ErrTooLarge = errors.New("record is too large")
)

// FormatError describes invalid data: the operation, the byte position and the violated rule.
type FormatError struct {
	Op  string // "check stored batch", "read record", ...
	Pos int    // byte position within the batch or slice (within the decompressed body for its errors)
	Err error  // one of the sentinels above
}

func (e *FormatError) Error() string {
	return fmt.Sprintf("%s at byte %d: %v", e.Op, e.Pos, e.Err)
}

func (e *FormatError) Unwrap() error { return e.Err }

func fault(op string, pos int, err error) error {
	return &FormatError{Op: op, Pos: pos, Err: err}
}
