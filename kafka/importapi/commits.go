// SPDX-License-Identifier: Apache-2.0

package importapi

import (
	"encoding/binary"

	"github.com/twmb/franz-go/pkg/kmsg"

	"margay.dev/kafka/internal/errcode"
)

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
