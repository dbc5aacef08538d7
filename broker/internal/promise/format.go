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

	"margay.dev/wire/batch"
	"margay.dev/wire/control"
)

const (
	magicV1    = "MGP1" // promises only, which earlier releases can read
	magicV2    = "MGP2"
	headerSize = 16 // magic, counter, number of entries
	entrySize  = 28 // log, shard, generation
	blockSize  = 4 << 10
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

// encode uses the first format as long as it can hold the records.
func encode(counter uint64, records map[control.ShardRef]*record) []byte {
	magic, size := magicV1, headerSize+4
	for _, r := range records {
		if size += entrySize + 4 + len(r.state); r.state != nil {
			magic = magicV2
		}
	}
	data := le.AppendUint32(le.AppendUint64(append(make([]byte, 0, paddedSize(size)), magic...), counter), uint32(len(records)))
	for _, shard := range slices.SortedFunc(maps.Keys(records), func(a, b control.ShardRef) int {
		return cmp.Or(bytes.Compare(a.Log[:], b.Log[:]), cmp.Compare(a.Shard, b.Shard))
	}) {
		r := records[shard]
		data = le.AppendUint64(le.AppendUint32(append(data, shard.Log[:]...), shard.Shard), r.Promised)
		if magic == magicV2 {
			data = append(le.AppendUint32(data, uint32(len(r.state))), r.state...)
		}
	}
	return le.AppendUint32(data, crc32.Checksum(data, castagnoli))
}

// isPadded reports whether data is in the format that allows any bytes after the checksum.
func isPadded(data []byte) bool { return bytes.HasPrefix(data, []byte(magicV2)) }

func paddedSize(n int) int { return (n+n/4)/blockSize*blockSize + 2*blockSize }

// pad appends space into which the entries can grow on a full disk.
func pad(data []byte) []byte {
	if !isPadded(data) {
		return data
	}
	return append(data, make([]byte, paddedSize(len(data))-len(data))...)
}

// decode returns a nil map if data is damaged.
func decode(data []byte) (counter uint64, records map[control.ShardRef]*record) {
	padded := isPadded(data)
	if len(data) < headerSize || !padded && string(data[:4]) != magicV1 {
		return 0, nil
	}
	records = map[control.ShardRef]*record{}
	rest := data[headerSize:]
	for range le.Uint32(data[12:]) {
		if len(rest) < entrySize+4 { // a length or the checksum follows
			return 0, nil
		}
		r := &record{Entry: Entry{Promised: le.Uint64(rest[20:])}}
		records[control.ShardRef{Log: batch.LogID(rest), Shard: le.Uint32(rest[16:])}] = r
		if rest = rest[entrySize:]; !padded {
			continue
		}
		n := int64(le.Uint32(rest))
		if rest = rest[4:]; n > int64(len(rest)) || n > 0 && json.Unmarshal(rest[:n], &r.Entry) != nil {
			return 0, nil
		}
		if n > 0 {
			r.state, rest = rest[:n], rest[n:]
		}
	}
	if len(rest) < 4 || !padded && len(rest) > 4 || le.Uint32(rest) != crc32.Checksum(data[:len(data)-len(rest)], castagnoli) {
		return 0, nil
	}
	return le.Uint64(data[4:]), records
}
