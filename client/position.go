// SPDX-License-Identifier: Apache-2.0

package client

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"

	"margay.dev/wire/batch"
)

// A position token is positionPrefix and base64url of: log id (16), uvarint n, n times (uvarint
// shard, uvarint next offset, uvarint generation) with rising shards, CRC-32C of all that (4,
// little endian). The prefix carries the version.
//
// A position in shards 0 to n-1 that would exceed maxPlainPosition has compactPrefix instead. Its
// entries are (uvarint next offset, uvarint index), where index selects one of the generations seen
// so far. If it equals their number, a new uvarint generation follows.
//
// A position in only the first shards of a grown stream would pass for one from before the growth, which
// also covers the added shards. It has [partialPrefixes] instead, and the same encodings.
const (
	positionPrefix = "mp1_"
	compactPrefix  = "mp2_"
	// maxPlainPosition is 6 KiB in base64. Proxies commonly allow 8 KiB for a header or a URL.
	maxPlainPosition = 4608
	// maxPositionShards bounds what a token may make the client allocate.
	maxPositionShards = 1 << 16
)

// partialPrefixes maps the prefix of an encoding to the one that it has in a partial position.
func partialPrefixes() map[string]string {
	return map[string]string{positionPrefix: "mp3_", compactPrefix: "mp4_"}
}

// position is a reader's position in a log.
type position struct {
	log     batch.LogID
	shards  []shardPosition
	partial bool // the reader has left out the shards after these
}

// shardPosition is the offset of the next record of a shard, and the generation of the one before
// it.
type shardPosition struct {
	shard            uint32
	next, generation uint64
}

func (p *position) find(shard uint32) (shardPosition, bool) {
	for _, s := range p.shards {
		if s.shard == shard {
			return s, true
		}
	}
	return shardPosition{}, false
}

func (p *position) String() string {
	b := make([]byte, 0, 32+16*len(p.shards))
	b = append(b, p.log[:]...)
	b = binary.AppendUvarint(b, uint64(len(p.shards)))
	for _, s := range p.shards {
		b = binary.AppendUvarint(b, uint64(s.shard))
		b = binary.AppendUvarint(b, s.next)
		b = binary.AppendUvarint(b, s.generation)
	}
	prefix := positionPrefix
	if n := len(p.shards); len(b) > maxPlainPosition && int(p.shards[n-1].shard) == n-1 {
		prefix, b = compactPrefix, p.appendCompact(b[:len(p.log)])
	}
	if p.partial {
		prefix = partialPrefixes()[prefix]
	}
	b = binary.LittleEndian.AppendUint32(b, crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)))
	return prefix + base64.RawURLEncoding.EncodeToString(b)
}

func (p *position) appendCompact(b []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(p.shards)))
	indexes := map[uint64]uint64{}
	for _, s := range p.shards {
		index, seen := indexes[s.generation]
		if !seen {
			index = uint64(len(indexes))
			indexes[s.generation] = index
		}
		if b = binary.AppendUvarint(binary.AppendUvarint(b, s.next), index); !seen {
			b = binary.AppendUvarint(b, s.generation)
		}
	}
	return b
}

// readCompact appends n entries, and reports whether their indexes are valid.
func (p *position) readCompact(n uint32, read func() uint64) bool {
	var generations []uint64
	for shard := range n {
		next, index := read(), read()
		if index == uint64(len(generations)) {
			generations = append(generations, read())
		}
		if index >= uint64(len(generations)) {
			return false
		}
		p.shards = append(p.shards, shardPosition{shard, next, generations[index]})
	}
	return true
}

// cutPositionPrefix returns a token without its prefix, and what the prefix means.
func cutPositionPrefix(token string) (rest string, compact, partial, ok bool) {
	for whole, ofPart := range partialPrefixes() {
		if rest, ok = strings.CutPrefix(token, whole); ok {
			return rest, whole == compactPrefix, false, true
		}
		if rest, ok = strings.CutPrefix(token, ofPart); ok {
			return rest, whole == compactPrefix, true, true
		}
	}
	return "", false, false, false
}

func parsePosition(token string) (*position, error) {
	fail := func(why string) (*position, error) {
		return nil, fmt.Errorf("position token %.40q: %s", token, why)
	}
	rest, compact, partial, ok := cutPositionPrefix(token)
	if !ok {
		return fail("unknown token format")
	}
	b, err := base64.RawURLEncoding.Strict().DecodeString(rest)
	if err != nil || len(b) < len(batch.LogID{})+1+4 || strings.ContainsAny(rest, "\r\n") { // the decoder passes over line breaks
		return fail("damaged")
	}
	body, sum := b[:len(b)-4], binary.LittleEndian.Uint32(b[len(b)-4:])
	if crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)) != sum {
		return fail("damaged")
	}
	p := &position{partial: partial}
	body = body[copy(p.log[:], body):]
	read := func() uint64 {
		v, n := binary.Uvarint(body)
		if n <= 0 {
			ok = false
			return 0
		}
		body = body[n:]
		return v
	}
	n := read()
	if n == 0 || n > maxPositionShards || n > uint64(len(body)) {
		return fail("it lists no shards, or too many")
	}
	if compact && !p.readCompact(uint32(n), read) {
		return fail("damaged")
	}
	for last := int64(-1); !compact && n > 0 && ok; n-- {
		shard, next, generation := read(), read(), read()
		if int64(shard) <= last || shard >= 1<<32 {
			return fail("shards are out of order")
		}
		last = int64(shard)
		p.shards = append(p.shards, shardPosition{uint32(shard), next, generation})
	}
	if !ok || len(body) > 0 || compact && p.String() != token { // the checksum omits the prefix
		return fail("damaged")
	}
	return p, nil
}
