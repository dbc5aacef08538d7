// SPDX-License-Identifier: Apache-2.0

package importapi

import (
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
