// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/base64"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"
)

// After a restore, generations are as large as Unix times in milliseconds.
func TestPositionInManyShardsFitsAHeader(t *testing.T) {
	for _, shards := range []uint32{640, 1024} {
		var p position
		released := binary.AppendUvarint(slices.Clone(p.log[:]), uint64(shards))
		for i := range shards {
			s := shardPosition{i, 1<<27 + uint64(i), uint64(i%2) * (1_800_000_000_000 + uint64(i%7))}
			p.shards = append(p.shards, s)
			released = binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(released, uint64(i)), s.next), s.generation)
		}
		released = binary.LittleEndian.AppendUint32(released, crc32.Checksum(released, crc32.MakeTable(crc32.Castagnoli)))
		if n := len(p.String()); n > 7<<10 {
			t.Errorf("%d shards: the token has %d bytes", shards, n)
		}
		for _, token := range []string{p.String(), "mp1_" + base64.RawURLEncoding.EncodeToString(released)} {
			if got, err := parsePosition(token); err != nil || !slices.Equal(got.shards, p.shards) {
				t.Errorf("%d shards: %.4s does not round-trip: %v", shards, token, err)
			}
		}
	}
}
