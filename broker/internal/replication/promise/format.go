// SPDX-License-Identifier: Apache-2.0

package promise

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"hash/crc32"
	"maps"
	"slices"

	"margay.dev/internal/brokerapi"
	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	magic      = "MGP2"
	headerSize = 16 // magic, counter, number of entries
	entrySize  = 28 // log, shard, generation
	blockSize  = 4 << 10
	// trailerSize is the size of the two checksums at the end of a file that takes appends.
	trailerSize = 8
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	le         = binary.LittleEndian
)

// record is an entry and its JSON part, which is empty if it holds only a promise. It is immutable.
type record struct {
	Entry
	state []byte
}

func newRecord(e Entry) *record {
	r := &record{Entry: e}
	if e != (Entry{Promised: e.Promised}) {
		var err error
		if r.state, err = json.Marshal(e); err != nil {
			panic(err) // strings and integers always encode
		}
	}
	return r
}

// size returns the bytes that r takes in a file. A nil record takes none.
func (r *record) size() int {
	if r == nil {
		return 0
	}
	return entrySize + 4 + len(r.state)
}

func encode(counter uint64, records map[control.ShardRef]*record) []byte {
	size := headerSize + 4
	for _, r := range records {
		size += r.size()
	}
	data := le.AppendUint32(le.AppendUint64(append(make([]byte, 0, paddedSize(size)), magic...), counter), uint32(len(records)))
	return appendChecksum(appendEntries(data, records))
}

// appendEntries appends records to data. A nil record becomes an empty entry, which cancels an earlier one.
func appendEntries(data []byte, records map[control.ShardRef]*record) []byte {
	for _, shard := range slices.SortedFunc(maps.Keys(records), brokerapi.CompareShards) {
		r := cmp.Or(records[shard], &record{})
		data = le.AppendUint64(le.AppendUint32(append(data, shard.Log[:]...), shard.Shard), r.Promised)
		data = append(le.AppendUint32(data, uint32(len(r.state))), r.state...)
	}
	return data
}

func appendChecksum(data []byte) []byte {
	return le.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

func paddedSize(n int) int { return (n+n/4)/blockSize*blockSize + 2*blockSize }

// pad appends space into which the entries can grow on a full disk. A large file gets more, so that
// appends pay for the next rewrite, and ends with a trailer.
func pad(data []byte) []byte {
	padded := append(data, make([]byte, fileSize(len(data))-len(data))...)
	if takesAppends(data) {
		sum := data[len(data)-4:]
		copy(padded[len(padded)-trailerSize:], slices.Concat(sum, sum))
	}
	return padded
}

// fileSize returns the size of a new file that has n bytes of contents.
func fileSize(n int) int {
	if n < minAppendSize {
		return paddedSize(n)
	}
	return max(paddedSize(n), min(2*n/blockSize*blockSize, maxSize))
}

// version is the contents of one file.
type version struct {
	counter uint64
	records map[control.ShardRef]*record // nil if the file is damaged
	// interrupted is set if only the trailer vouches for the records, because an append has overwritten
	// their checksum.
	interrupted bool
}

func decode(data []byte) version {
	if bytes.HasPrefix(data, []byte(magicV1)) {
		return decodeV1(data)
	}
	if len(data) < headerSize || !bytes.HasPrefix(data, []byte(magic)) {
		return version{}
	}
	v := version{counter: le.Uint64(data[4:]), records: map[control.ShardRef]*record{}}
	rest := data[headerSize:]
	for range le.Uint32(data[12:]) {
		if len(rest) < entrySize+4 { // a length or the checksum follows
			return version{}
		}
		shard := control.ShardRef{Log: batch.LogID(rest), Shard: le.Uint32(rest[16:])}
		r := &record{Promised: le.Uint64(rest[20:])}
		v.records[shard] = r // a later entry replaces an earlier one
		rest = rest[entrySize:]
		n := int64(le.Uint32(rest))
		if rest = rest[4:]; n > int64(len(rest)) || (n > 0 && json.Unmarshal(rest[:n], &r.Entry) != nil) {
			return version{}
		}
		if n > 0 {
			r.state, rest = rest[:n], rest[n:]
		} else if r.Promised == 0 {
			delete(v.records, shard)
		}
	}
	if len(rest) < 4 {
		return version{}
	}
	sum := crc32.Checksum(data[:len(data)-len(rest)], castagnoli)
	if v.interrupted = le.Uint32(rest) != sum; v.interrupted && !inTrailer(rest[4:], sum) {
		return version{}
	}
	return v
}

// inTrailer reports whether the trailer at the end of a file's spare space has a checksum.
func inTrailer(spare []byte, sum uint32) bool {
	if len(spare) < trailerSize {
		return false
	}
	trailer := spare[len(spare)-trailerSize:]
	return le.Uint32(trailer) == sum || le.Uint32(trailer[4:]) == sum
}
