// SPDX-License-Identifier: Apache-2.0

// Package importwire has what the Kafka listener and the importer must agree on, in addition to
// package kafka/importapi: the records of a cut-over and of a move, and what is compressed.
package importwire

import "encoding/binary"

// The topic configs that record a cut-over. An importer sets them in the request that ends the import.
// A stored topic may lack them, although its import has ended.
const (
	// FinishedSourceConfig is the value that margay.import.source had.
	FinishedSourceConfig = "margay.import.finished.source"
	// FinishedOffsetsConfig is the sum of the end offsets of all partitions at the cut-over, which may wrap around.
	FinishedOffsetsConfig = "margay.import.finished.offsets"
)

// MinCompressedRun is the size in bytes, as a native batch, below which the imported records between two skips
// are stored uncompressed. Less would hardly shrink, and a reader sets up a decoder for each run.
const MinCompressedRun = 256

// MovedKey is the number of the tagged field that records a group's move. Its value is the offset that the group
// had in the source, or -1, as 8 bytes in big-endian order.
//
// The importer adds the field to the partitions of an OffsetCommit request. Later commits keep the record, and
// deleting the offset deletes it. The response to an importer's OffsetFetch request has the field in each
// partition with a record.
const MovedKey = 0x4d49

// Tags is the tagged fields of a Kafka message, such as kmsg.Tags.
type Tags interface {
	Set(key uint32, value []byte)
	Each(func(key uint32, value []byte))
}

// SetMoved sets the field [MovedKey].
func SetMoved(tags Tags, sourceOffset int64) {
	tags.Set(MovedKey, binary.BigEndian.AppendUint64(nil, uint64(sourceOffset)))
}

// MovedIn returns the value of the field [MovedKey]. It is nil if the field is absent or malformed.
func MovedIn(tags Tags) (sourceOffset *int64) {
	tags.Each(func(key uint32, value []byte) {
		if key == MovedKey && len(value) == 8 {
			sourceOffset = new(int64(binary.BigEndian.Uint64(value)))
		}
	})
	return sourceOffset
}
