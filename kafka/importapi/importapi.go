// SPDX-License-Identifier: Apache-2.0

// Package importapi defines how an importer writes records to the Kafka listener at their original offsets.
//
// The importer creates the topic with [SourceConfig], which keeps other writers out. It then sends Produce
// requests of version 9 with acks=all, in which each partition has a [Tag]. That needs the grant manage in
// addition to a producer's. The partition's records are one batch with real offsets, or empty. Each offset
// that the tag covers and that has no record is skipped.
//
// A request is not atomic: after an error, a prefix may be stored. The partition's end is therefore the
// importer's only checkpoint. A request succeeds if that end is within its tag's range, and stores only what is
// missing, so a retry is safe. Deleting the config ends the import permanently.
//
// An importer's commits are conditional; see [VersionKey].
//
// This package is not an API: it changes freely between releases.
package importapi

import (
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// SourceConfig is the topic config that names the source. Only CreateTopics can set it.
const SourceConfig = control.KafkaImportSource

// The topic configs that hold an importer's notes. The listener checks their syntax, and accepts them only
// together with [SourceConfig].
const (
	// StartingConfig is true until every partition has skipped to the source's start. Afterwards, a partition
	// that ends at offset 0 has missed whatever the source has deleted.
	StartingConfig = "margay.import.starting"
	// ChosenPrefix precedes each of [CutOverConfigs] whose value the operator has chosen.
	ChosenPrefix = "margay.import."
)

// CutOverConfigs returns the names of the topic configs that an importer sets when it ends the import.
func CutOverConfigs() []string { return []string{"cleanup.policy", "retention.bytes", "retention.ms"} }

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

// AttrAppendTime is a bit in the attributes of an imported record, which Kafka leaves unused. It gives the
// record the timestamp type LogAppendTime. The bit of the batch would not do, because it implies one timestamp.
const AttrAppendTime = 1

// Source returns the value of [SourceConfig] for a topic of a Kafka cluster. It spells the topic's id as
// Kafka's tools do.
func Source(clusterID string, topicID [16]byte) string {
	return clusterID + "/" + base64.RawURLEncoding.EncodeToString(topicID[:])
}

// The error codes that have a meaning of their own in the response to a partition with a [Tag].
const (
	// CodeOtherEnd: the partition's end is outside the tag's range. The response's base offset is its end, or -1.
	CodeOtherEnd = errcode.OutOfOrderSequenceNumber
	// CodeRepaired: a repair has reserved offsets, so the end may be after records that were never copied.
	CodeRepaired = errcode.UnknownProducerID
	// CodeNotImporting: the topic's [SourceConfig] is absent, or is not Tag.Source.
	CodeNotImporting = errcode.InvalidConfig
)

// TagKey is the number of the tagged field that holds a [Tag]. Kafka numbers its own fields from 0.
const TagKey = 0x4d47

// Tag names the offsets of a partition that a Produce request fills. If Next equals Expected, the request only
// checks the end.
type Tag struct {
	Expected int64  // the partition's end before the request
	Next     int64  // its end afterwards, which is after the last record
	Source   string // the topic's SourceConfig
}

// Probe returns a tag that stores nothing, because no partition ends in its range. The batch is empty, or has one
// record at Expected. The response is [CodeOtherEnd], unless the record or any write would be refused.
func Probe(source string) Tag {
	return Tag{Expected: batch.MaxSkipEnd - 1, Next: batch.MaxSkipEnd, Source: source}
}

const offsetsSize = 8 + 8

// Append appends the field's value: Expected and Next in big-endian order, and then Source.
func (t Tag) Append(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.Expected))
	dst = binary.BigEndian.AppendUint64(dst, uint64(t.Next))
	return append(dst, t.Source...)
}

// ParseTag reads and checks a result of [Tag.Append].
func ParseTag(value []byte) (Tag, error) {
	if len(value) < offsetsSize {
		return Tag{}, fmt.Errorf("parse import tag: it has %d bytes, and its offsets need %d", len(value), offsetsSize)
	}
	t := Tag{
		Expected: int64(binary.BigEndian.Uint64(value)),
		Next:     int64(binary.BigEndian.Uint64(value[8:])),
		Source:   string(value[offsetsSize:]),
	}
	switch {
	case t.Expected < 0 || t.Next < t.Expected:
		return Tag{}, fmt.Errorf("parse import tag: %d to %d is not a range of offsets", t.Expected, t.Next)
	case !control.ValidImportSource(t.Source):
		return Tag{}, errors.New("parse import tag: the source is not " + control.ImportSourceRule)
	}
	return t, nil
}

// VersionKey is the number of the tagged field that makes a commit conditional. Without a condition, a delayed
// request could overwrite later offsets.
//
//  1. The importer adds the field, with any value, to a group of an OffsetFetch request of version 8 or 9.
//  2. The group's response has the field too. Its value is an opaque version, which every stored change of the
//     group replaces, also one that writes the same offsets again.
//  3. The importer adds that field to the top level of an OffsetCommit request of version 8 or 9. It fails with
//     [CodeOtherVersion] if the version has changed, or if a transaction has an offset in one of its partitions.
//
// A group that does not exist always has the same version.
const VersionKey = 0x4d48

// CodeOtherVersion refuses a conditional commit. Read the group again before you repeat it.
const CodeOtherVersion = errcode.InvalidUpdateVersion

// VersionIn returns the value of the field [VersionKey].
func VersionIn(tags *kmsg.Tags) (version string, found bool) {
	tags.Each(func(key uint32, value []byte) {
		if key == VersionKey {
			version, found = string(value), true
		}
	})
	return version, found
}

// MovedKey is the number of the tagged field that records a group's move. Its value is the offset that the group
// had in the source, or -1, as 8 bytes in big-endian order.
//
// The importer adds the field to the partitions of an OffsetCommit request. Later commits keep the record, and
// deleting the offset deletes it. The response to an importer's OffsetFetch request has the field in each
// partition with a record.
const MovedKey = 0x4d49

// SetMoved sets the field [MovedKey].
func SetMoved(tags *kmsg.Tags, sourceOffset int64) {
	tags.Set(MovedKey, binary.BigEndian.AppendUint64(nil, uint64(sourceOffset)))
}

// MovedIn returns the value of the field [MovedKey]. It is nil if the field is absent or malformed.
func MovedIn(tags *kmsg.Tags) (sourceOffset *int64) {
	tags.Each(func(key uint32, value []byte) {
		if key == MovedKey && len(value) == 8 {
			sourceOffset = new(int64(binary.BigEndian.Uint64(value)))
		}
	})
	return sourceOffset
}
