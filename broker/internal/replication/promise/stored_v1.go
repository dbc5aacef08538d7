// SPDX-License-Identifier: Apache-2.0

package promise

import (
	"hash/crc32"

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

// This file reads the files that hold only promises. Releases before 0.7 wrote no others, and releases up
// to 0.13 wrote them until a broker stored its first record.

const magicV1 = "MGP1"

// decodeV1 reads a header, entries without records, and the checksum.
func decodeV1(data []byte) version {
	end := len(data) - 4
	if end < headerSize || int64(end-headerSize) != int64(le.Uint32(data[12:]))*entrySize {
		return version{}
	}
	if le.Uint32(data[end:]) != crc32.Checksum(data[:end], castagnoli) {
		return version{}
	}
	v := version{counter: le.Uint64(data[4:]), records: map[control.ShardRef]*record{}}
	for rest := data[headerSize:end]; len(rest) > 0; rest = rest[entrySize:] {
		shard := control.ShardRef{Log: batch.LogID(rest), Shard: le.Uint32(rest[16:])}
		v.records[shard] = &record{Promised: le.Uint64(rest[20:])}
	}
	return v
}
